package main

import (
	"context"
	"log"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A short timeout, because customers are waiting.
const commitTimeout = time.Second

// run charges all orders up to the offset `end`. Each order has its own transaction, which commits the receipt and the
// `orders` offset atomically.
func run(ctx context.Context, end int64, broken bool) error {
	var extraOptions []kgo.Opt
	for {
		failed, err := charge(ctx, end, extraOptions)
		if failed == nil || err != nil {
			return err
		}
		// The broken version assumes that a commit without a response failed, and charges the order again. The commit
		// may have succeeded, and only the broker knows, so the fixed version resumes from the committed offset.
		if broken {
			extraOptions = []kgo.Opt{startAt(failed.Offset)}
		}
	}
}

// charge charges orders until all are done or one fails. It returns the order that failed.
func charge(ctx context.Context, end int64, extraOptions []kgo.Opt) (*kgo.Record, error) {
	session, err := newSession(ctx, extraOptions)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	for committed(session) < end {
		for _, order := range poll(ctx, session) {
			if err := writeReceipt(ctx, session, order); err != nil {
				log.Printf("payments: %s: %v", order.Key, err)
				return order, nil
			}
		}
	}
	return nil, nil
}

func writeReceipt(ctx context.Context, session *kgo.GroupTransactSession, order *kgo.Record) error {
	if err := session.Begin(); err != nil {
		return err
	}
	session.Produce(ctx, &kgo.Record{Topic: "receipts", Key: order.Key, Value: order.Value}, nil)
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	// If the partition was reassigned to another consumer, End does not commit and returns no error.
	_, err := session.End(ctx, kgo.TryCommit)
	return err
}

func newSession(ctx context.Context, extraOptions []kgo.Opt) (*kgo.GroupTransactSession, error) {
	session, err := kgo.NewGroupTransactSession(append(append(options("payments"),
		kgo.TransactionalID("payments"),
		kgo.ConsumerGroup("payments"),
		kgo.ConsumeTopics("orders"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
	), extraOptions...)...)
	if err != nil {
		return nil, err
	}
	// Requesting a producer ID commits or aborts the previous session's transaction.
	_, _, err = session.Client().ProducerID(ctx)
	return session, err
}

// startAt starts consuming at the given offset instead of the group's committed offset.
func startAt(offset int64) kgo.Opt {
	return kgo.AdjustFetchOffsetsFn(
		func(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
			offsets["orders"][0] = kgo.NewOffset().At(offset)
			return offsets, nil
		})
}

// committed returns the offset of the first order that has not been charged, according to the session's cached offsets.
func committed(session *kgo.GroupTransactSession) int64 {
	return session.Client().CommittedOffsets()["orders"][0].Offset
}

func poll(ctx context.Context, session *kgo.GroupTransactSession) []*kgo.Record {
	ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
	defer cancel()
	return session.PollRecords(ctx, 1).Records()
}
