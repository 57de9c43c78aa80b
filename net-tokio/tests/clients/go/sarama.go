package main

import (
	"context"
	"strings"

	"github.com/IBM/sarama"
)

type saramaProducer struct {
	client sarama.AsyncProducer
	topic  string
}

func openSarama(address, topic string) (producer, error) {
	config := sarama.NewConfig()
	if !hasDefaults {
		config.Version = sarama.V3_6_0_0
		config.Net.ReadTimeout = requestTimeout
		config.Metadata.Full = false
	}
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Return.Successes = true
	config.Producer.Transaction.ID = topic
	client, err := sarama.NewAsyncProducer(strings.Split(address, ","), config)
	if err != nil {
		return nil, err
	}
	go func() {
		for message := range client.Successes() {
			message.Metadata.(chan error) <- nil
		}
	}()
	go func() {
		for failure := range client.Errors() {
			if result, isRecord := failure.Msg.Metadata.(chan error); isRecord {
				result <- failure.Err
			}
		}
	}()
	return &saramaProducer{client, topic}, nil
}

func (p *saramaProducer) begin() error { return p.client.BeginTxn() }

func (p *saramaProducer) send(partition int32, value []byte) <-chan error {
	result := make(chan error, 1)
	p.client.Input() <- &sarama.ProducerMessage{
		Topic: p.topic, Partition: partition, Value: sarama.ByteEncoder(value), Metadata: result,
	}
	return result
}

func (p *saramaProducer) offset(_ context.Context, offset int64) error {
	offsets := map[string][]*sarama.PartitionOffsetMetadata{p.topic: {{Offset: offset, LeaderEpoch: -1}}}
	return p.client.AddOffsetsToTxn(offsets, p.topic)
}

func (p *saramaProducer) end(_ context.Context, commit bool) error {
	if commit {
		return p.client.CommitTxn()
	}
	return p.client.AbortTxn()
}

func (p *saramaProducer) close() { p.client.AsyncClose() }
