package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const orders = 5

// placeOrders places the orders and returns the offset after the last one.
func placeOrders(ctx context.Context) (int64, error) {
	client, err := kgo.NewClient(options("shop")...)
	if err != nil {
		return 0, err
	}
	defer client.Close()
	created, err := kadm.NewClient(client).CreateTopics(ctx, 1, 1, nil, "orders", "receipts")
	if err == nil {
		err = created.Error()
	}
	// The topics already exist if the response to an earlier attempt was lost.
	if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return 0, err
	}
	end := int64(0)
	for number := range orders {
		order := &kgo.Record{Topic: "orders", Key: fmt.Appendf(nil, "order-%d", number), Value: []byte("12.50")}
		placed, err := client.ProduceSync(ctx, order).First()
		if err != nil {
			return 0, err
		}
		end = placed.Offset + 1
	}
	return end, nil
}
