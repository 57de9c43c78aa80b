package verdict

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// These tests inject faults into franz-go transactions and check the outcome.

func TestCommitAppliesOnceWhenResponseIsLost(t *testing.T) {
	broker := Start(t)
	producer := transactional(t, broker)
	fault := broker.LoseResponse(RequestFilter{API: "EndTxn", TransactionalID: "payments"})
	produce(t, producer, "order 1")

	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}

	fault.Wait(10 * time.Second)
	expectCommitted(t, broker, "order 1")
}

func TestProducerIsFencedAfterTransactionTimeout(t *testing.T) {
	broker := Start(t)
	producer := transactional(t, broker)
	produce(t, producer, "too late")

	broker.Advance(15 * time.Minute)

	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err == nil {
		t.Fatal("commit succeeded after the transaction timeout")
	}
	expectCommitted(t, broker)
}

func TestCommitIsInvisibleUntilMarkersAreWritten(t *testing.T) {
	broker := Start(t)
	producer := transactional(t, broker)
	held := broker.HoldAt("txn.prepare.persisted")
	produce(t, producer, "order 1")
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	held.Wait(10 * time.Second)
	expectCommitted(t, broker)

	broker.Resume()

	// Initializing a new producer waits for the previous transaction to complete.
	transactional(t, broker)
	expectCommitted(t, broker, "order 1")
}

func TestPreparedCommitSurvivesCrash(t *testing.T) {
	broker := Start(t)
	producer := transactional(t, broker)
	held := broker.HoldAt("txn.prepare.persisted")
	produce(t, producer, "order 1")
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	held.Wait(10 * time.Second)

	broker.Crash(50 * time.Millisecond)

	transactional(t, broker)
	expectCommitted(t, broker, "order 1")
}

func TestEachMethodInjectsItsFault(t *testing.T) {
	broker := Start(t)
	filter := RequestFilter{API: "EndTxn"}
	for want, fault := range map[string]*Fault{
		"lose-request":           broker.LoseRequest(filter),
		"lose-response":          broker.LoseResponse(filter),
		"hang-response":          broker.WithholdResponse(filter),
		"delay-response 2000":    broker.DelayResponse(filter, 2*time.Second),
		"reject NOT_COORDINATOR": broker.Reject(filter, "NOT_COORDINATOR"),
		"block":                  broker.HoldAt("txn.prepare.persisted"),
	} {
		if got := fault.Optional().spec["do"]; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		if fault.Fired() {
			t.Errorf("fault fired without its trigger: %v", fault.spec)
		}
	}
	if !broker.Inject("advance-clock 1", map[string]any{}, 1).Fired() {
		t.Error("a fault without a trigger did not fire immediately")
	}
}

// transactional returns a producer that has a producer ID, so the previous producer's transaction has completed.
func transactional(t *testing.T, broker *Broker) *kgo.Client {
	t.Helper()
	client := connect(t, broker, kgo.TransactionalID("payments"), kgo.AllowAutoTopicCreation())
	if _, _, err := client.ProducerID(t.Context()); err != nil {
		t.Fatal(err)
	}
	return client
}

func produce(t *testing.T, client *kgo.Client, value string) {
	t.Helper()
	if err := client.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	record := &kgo.Record{Topic: "receipts", Value: []byte(value)}
	if err := client.ProduceSync(t.Context(), record).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

// expectCommitted reads with read_committed until it has at least as many values as expected, then compares them.
func expectCommitted(t *testing.T, broker *Broker, expected ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	// Keep control records: reaching a transaction marker shows that all records before it have been read.
	reader := connect(t, broker, kgo.ConsumeTopics("receipts"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.KeepControlRecords())
	stable, err := kadm.NewClient(reader).ListCommittedOffsets(ctx, "receipts")
	if err != nil {
		t.Fatal(err)
	}
	end, _ := stable.Lookup("receipts", 0)
	var values []string
	for next := int64(0); next < end.Offset || len(values) < len(expected); {
		fetches := reader.PollFetches(ctx)
		if ctx.Err() != nil {
			t.Fatalf("timed out after reading %q, at offset %d of %d", values, next, end.Offset)
		}
		fetches.EachRecord(func(record *kgo.Record) {
			next = record.Offset + 1
			if !record.Attrs.IsControl() {
				values = append(values, string(record.Value))
			}
		})
	}
	if !slices.Equal(values, expected) {
		t.Fatalf("got %q, want %q", values, expected)
	}
}

func connect(t *testing.T, broker *Broker, options ...kgo.Opt) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(broker.BootstrapServers))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// recordedTest keeps the errors of a test instead of failing it.
type recordedTest struct {
	testing.TB
	errors []string
}

func (r *recordedTest) Errorf(format string, args ...any) {
	r.errors = append(r.errors, fmt.Sprintf(format, args...))
}

func TestFaultThatNeverFiredFailsItsTest(t *testing.T) {
	for _, want := range []struct {
		strict   string
		optional bool
		errors   int
	}{{"0", false, 0}, {"", false, 1}, {"", true, 0}} {
		recorded := &recordedTest{}
		t.Run("", func(t *testing.T) {
			recorded.TB = t
			t.Setenv("VERDICT_STRICT_FAULTS", want.strict)
			broker := Start(recorded)
			fault := broker.LoseResponse(RequestFilter{API: "EndTxn", TransactionalID: "paymnets"})
			if want.optional {
				fault.Optional()
			}
		})
		if len(recorded.errors) != want.errors {
			t.Errorf("got the errors %q, want %+v", recorded.errors, want)
		}
	}
}
