package verdict

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestRecordsRoundTrip(t *testing.T) {
	broker := Start(t)
	broker.CreateTopic("orders", 2, "retention.ms=-1")
	at := time.UnixMilli(1000)
	records := []Record{
		{Key: []byte("é"), Value: []byte{}, Headers: []Header{{"a", []byte("b")}}, Partition: new(0), Timestamp: at},
		{Partition: new(0), Timestamp: at, Offset: 1},
		{
			Key: []byte{0xff}, Value: []byte{0, 0xfe}, Headers: []Header{{"a", []byte{0x80}}, {"a", nil}},
			Partition: new(1), Timestamp: at,
		},
	}
	broker.Produce("orders", records...)

	if got := broker.Read("orders"); !reflect.DeepEqual(got, records) {
		t.Errorf("got %v, want %v", got, records)
	}
	expectFatal(t, broker, "topic a/b c does not exist", func(b *Broker) { b.Read("a/b c") })
}

func TestWaitNeedsCommittedOffsetsAndCheckNeedsTopics(t *testing.T) {
	broker := Start(t)
	broker.CreateTopic("orders", 0)
	broker.Produce("orders", StringRecord("order-1", "10"))
	expectFatal(t, broker, "group a/b c has not consumed offset 0", func(b *Broker) {
		b.WaitUntilConsumed("a/b c", "orders", 50*time.Millisecond)
	})

	var offsets kadm.Offsets
	offsets.AddOffset("orders", 0, 1, -1)
	if err := kadm.NewClient(connect(t, broker)).CommitAllOffsets(t.Context(), "a/b c", offsets); err != nil {
		t.Fatal(err)
	}
	broker.WaitUntilConsumed("a/b c", "orders", 0)

	if violations := broker.Check("ordrs", "reciepts"); !strings.Contains(fmt.Sprint(violations), "nothing to check") {
		t.Errorf("got %q for unknown topics", violations)
	}
	expectFatal(t, broker, "needs an input and an output topic", func(b *Broker) { b.Check("orders", "") })
	expectFatal(t, broker, "needs an input and an output topic", func(b *Broker) { b.Check("", "") })
}

// panicOnFatal turns Fatalf into a panic, so that a test can recover from it.
type panicOnFatal struct{ testing.TB }

func (panicOnFatal) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// expectFatal requires the operation to call Fatalf with a message that contains want.
func expectFatal(t *testing.T, broker *Broker, want string, operation func(*Broker)) {
	t.Helper()
	defer func() {
		if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
			t.Errorf("got failure %q, want %q", got, want)
		}
	}()
	operation(&Broker{t: panicOnFatal{t}, control: broker.control})
}
