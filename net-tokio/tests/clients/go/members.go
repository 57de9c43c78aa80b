package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

type subscription struct {
	brokers      []string
	topic, group string
}

// A member of a consumer group, which receives records in the background.
type member struct {
	offsets chan int64
	errors  chan error
	store   func(offset int64) error
}

func subscribe(to subscription, style string) (*member, error) {
	m := &member{offsets: make(chan int64, 10_000), errors: make(chan error, 100)}
	switch {
	case os.Args[1] == "franz-go":
		return m, m.startFranz(to)
	case os.Args[1] == "sarama":
		return m, m.startSarama(to)
	case style == "Client":
		return m, m.startPooledClient(to)
	}
	reader := m.startReader(kafka.ReaderConfig{Brokers: to.brokers, Topic: to.topic, GroupID: to.group})
	m.store = func(offset int64) error {
		return reader.CommitMessages(context.Background(), kafka.Message{Topic: to.topic, Offset: offset - 1})
	}
	return m, nil
}

func (m *member) poll() (string, error) {
	if len(m.errors) > 0 {
		return "", <-m.errors
	}
	reply := "ok"
	for len(m.offsets) > 0 {
		reply += fmt.Sprint(" ", <-m.offsets)
	}
	return reply, nil
}

// repeat calls step forever in the background, and passes its errors to poll.
func (m *member) repeat(step func() error) {
	go func() {
		for {
			if err := step(); err != nil {
				m.errors <- err
				time.Sleep(time.Second)
			}
		}
	}()
}

func (m *member) startFranz(to subscription) error {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(to.brokers...), kgo.ConsumerGroup(to.group), kgo.ConsumeTopics(to.topic), kgo.DisableAutoCommit(),
	)
	if err != nil {
		return err
	}
	m.repeat(func() error {
		fetches := client.PollFetches(context.Background())
		fetches.EachRecord(func(record *kgo.Record) { m.offsets <- record.Offset })
		return fetches.Err()
	})
	m.store = func(offset int64) error {
		return client.CommitRecords(context.Background(), &kgo.Record{Topic: to.topic, Offset: offset - 1, LeaderEpoch: -1})
	}
	return nil
}

type saramaHandler struct {
	offsets chan<- int64
	session atomic.Pointer[sarama.ConsumerGroupSession]
}

func (h *saramaHandler) Setup(session sarama.ConsumerGroupSession) error {
	h.session.Store(&session)
	return nil
}

func (h *saramaHandler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (h *saramaHandler) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		h.offsets <- message.Offset
	}
	return nil
}

func (m *member) startSarama(to subscription) error {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Return.Errors = true
	group, err := sarama.NewConsumerGroup(to.brokers, to.group, config)
	if err != nil {
		return err
	}
	handler := &saramaHandler{offsets: m.offsets}
	m.repeat(func() error { return group.Consume(context.Background(), []string{to.topic}, handler) })
	m.repeat(func() error { return <-group.Errors() })
	// Sarama commits the marked offset within a second, and reports a failure in group.Errors.
	m.store = func(offset int64) error {
		(*handler.session.Load()).MarkOffset(to.topic, 0, offset, "")
		return nil
	}
	return nil
}

func (m *member) startReader(config kafka.ReaderConfig) *kafka.Reader {
	reader := kafka.NewReader(config)
	m.repeat(func() error {
		message, err := reader.FetchMessage(context.Background())
		if err == nil {
			m.offsets <- message.Offset
		}
		return err
	})
	return reader
}

// startPooledClient commits from several goroutines at once, so that kafka-go's Client uses several connections.
func (m *member) startPooledClient(to subscription) error {
	group, err := kafka.NewConsumerGroup(kafka.ConsumerGroupConfig{ID: to.group, Brokers: to.brokers, Topics: []string{to.topic}})
	if err != nil {
		return err
	}
	var generation atomic.Pointer[kafka.Generation]
	m.repeat(func() error {
		next, err := group.Next(context.Background())
		if err == nil {
			generation.Store(next)
		}
		return err
	})
	m.startReader(kafka.ReaderConfig{Brokers: to.brokers, Topic: to.topic})
	client := &kafka.Client{Addr: kafka.TCP(to.brokers...)}
	m.store = func(offset int64) error {
		current := generation.Load()
		if current == nil {
			return errors.New("the member has not joined its group")
		}
		results := make([]error, 3)
		var running sync.WaitGroup
		for index := range results {
			running.Go(func() {
				response, err := client.OffsetCommit(context.Background(), &kafka.OffsetCommitRequest{
					GroupID: to.group, GenerationID: int(current.ID), MemberID: current.MemberID,
					Topics: map[string][]kafka.OffsetCommit{to.topic: {{Offset: offset}}},
				})
				if err == nil {
					err = response.Topics[to.topic][0].Error
				}
				results[index] = err
			})
		}
		running.Wait()
		return cmp.Or(results...)
	}
	return nil
}
