package verdict

import (
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestDeprecatedNamesStillWork(t *testing.T) {
	broker := Start(t)
	call := Call{API: "EndTxn", Client: "unused", Nth: 2}
	for _, pair := range [][2]*Fault{
		{broker.LoseAnswer(call), broker.LoseResponse(call)},
		{broker.SilenceAnswer(call), broker.WithholdResponse(call)},
		{broker.DelayAnswer(call, time.Second), broker.DelayResponse(call, time.Second)},
		{broker.Refuse(call, "NOT_COORDINATOR"), broker.Reject(call, "NOT_COORDINATOR")},
	} {
		if !reflect.DeepEqual(pair[0].spec, pair[1].spec) {
			t.Errorf("got %v, want %v", pair[0].spec, pair[1].spec)
		}
		if pair[0].Struck() {
			t.Errorf("fault fired without a matching request: %v", pair[0].spec)
		}
	}

	if !broker.Order("advance 1", map[string]any{}, 1).Struck() {
		t.Error("a fault without a trigger did not fire immediately")
	}
	broker.GoOn()
	admin := kadm.NewClient(connect(t, broker))
	if _, err := admin.CreateTopics(t.Context(), 1, 1, nil, "orders", "receipts"); err != nil {
		t.Fatal(err)
	}
	if violations := broker.Judge("orders", "receipts"); violations != nil {
		t.Error(violations)
	}
}
