package verdict

import (
	"reflect"
	"testing"
	"time"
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
	for _, topic := range []string{"orders", "receipts"} {
		broker.CreateTopic(topic, 1)
		broker.Produce(topic, StringRecord("order-1", "10"))
	}
	if violations := broker.Judge("orders", "receipts"); violations != nil {
		t.Error(violations)
	}
}
