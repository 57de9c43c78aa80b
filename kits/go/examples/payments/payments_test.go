package main

import (
	"slices"
	"strings"
	"testing"

	verdict "verdict.example/kits/go"
)

func TestOnlyBrokenServiceChargesTwiceWhenCommitTimesOut(t *testing.T) {
	for name, duplicates := range map[string][]string{"broken": {"order-2"}, "fixed": nil} {
		t.Run(name, func(t *testing.T) {
			broker := verdict.Start(t)
			t.Setenv("KAFKA_BOOTSTRAP_SERVERS", broker.BootstrapServers)
			broker.WithholdResponse(verdict.RequestFilter{API: "EndTxn", Client: "payments", Nth: 3})

			end, err := placeOrders(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if err := run(t.Context(), end, name == "broken"); err != nil {
				t.Fatal(err)
			}

			if violations := broker.Check("orders", "receipts"); !slices.EqualFunc(violations, duplicates, strings.Contains) {
				t.Errorf("got violations %q, want one for each of %q", violations, duplicates)
			}
		})
	}
}
