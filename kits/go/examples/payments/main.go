// A payment service: reads `orders`, writes a receipt for each order, and exits when all are charged.
//
// KAFKA_BOOTSTRAP_SERVERS sets the broker address. PAYMENTS=broken has a bug that PAYMENTS=fixed corrects.
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx := context.Background()
	end, err := placeOrders(ctx)
	if err == nil {
		err = run(ctx, end, os.Getenv("PAYMENTS") != "fixed")
	}
	if err != nil {
		log.Fatal(err)
	}
}

// options returns the configuration that all clients share.
func options(clientID string) []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(os.Getenv("KAFKA_BOOTSTRAP_SERVERS")),
		kgo.ClientID(clientID),
		// Retry soon after a lost response.
		kgo.RequestTimeoutOverhead(2 * time.Second),
		// Without this, franz-go assumes that a connection closed on its first request requires authentication.
		kgo.AlwaysRetryEOF(),
	}
}
