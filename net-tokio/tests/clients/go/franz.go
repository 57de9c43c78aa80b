package main

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type franzProducer struct {
	client *kgo.Client
}

func openFranz(address, topic string) (producer, error) {
	options := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(address, ",")...),
		kgo.TransactionalID(topic),
		kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
	}
	if !hasDefaults {
		options = append(options,
			kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.ProducerLinger(0),
			kgo.ProduceRequestTimeout(requestTimeout/3),
			kgo.RequestTimeoutOverhead(requestTimeout*2/3),
			kgo.MetadataMinAge(100*time.Millisecond),
		)
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	if _, _, err := client.ProducerID(ctx); err != nil {
		client.Close()
		return nil, err
	}
	return &franzProducer{client}, nil
}

func (p *franzProducer) begin() error { return p.client.BeginTransaction() }

func (p *franzProducer) send(partition int32, value []byte) <-chan error {
	result := make(chan error, 1)
	record := &kgo.Record{Partition: partition, Value: value}
	p.client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { result <- err })
	return result
}

// franz-go commits offsets in a transaction only for the records that a group member has polled.
func (p *franzProducer) offset(context.Context, int64) error { return errors.ErrUnsupported }

func (p *franzProducer) end(ctx context.Context, commit bool) error {
	if commit {
		return p.client.EndTransaction(ctx, kgo.TryCommit)
	}
	if err := p.client.AbortBufferedRecords(ctx); err != nil {
		return err
	}
	return p.client.EndTransaction(ctx, kgo.TryAbort)
}

func (p *franzProducer) close() { p.client.Close() }
