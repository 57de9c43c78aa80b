package verdict

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// These tests move roles and stop brokers of a cluster under franz-go transactions.

func TestTransactionSurvivesMove(t *testing.T) {
	for _, move := range []struct{ action, api, role string }{
		{"move-coordinator payments", "EndTxn", "coordinator(transaction:payments)"},
		{"move-leader receipts-0", "Produce", "leader(receipts-0)"},
	} {
		t.Run(move.action, func(t *testing.T) {
			cluster := startWithTopic(t)
			producer := transactional(t, cluster)
			before, found := cluster.Roles()[move.role]
			fault := cluster.Inject(move.action, map[string]any{"request": move.api}, 1)

			commit(t, producer, "order 1")

			fault.Wait(0)
			if roles := cluster.Roles(); !found || roles[move.role] == before {
				t.Errorf("%s did not move: %v", move.role, roles)
			}
			expectCommitted(t, cluster, "order 1")
		})
	}
}

func TestNewClientReachesClusterWhileFirstBrokerIsDown(t *testing.T) {
	cluster := startWithTopic(t)
	cluster.Inject("crash-broker b0 60000", nil, 1)

	commit(t, transactional(t, cluster), "order 1")

	expectCommitted(t, cluster, "order 1")
	for role, broker := range cluster.Roles() {
		if broker == 0 {
			t.Errorf("%s is still b0", role)
		}
	}
}

func TestPartitionFilterSkipsOtherPartitions(t *testing.T) {
	cluster := startWithTopic(t)
	other := cluster.LoseResponse(RequestFilter{API: "Produce", Partition: "receipts-1"}).Optional()
	written := cluster.LoseResponse(RequestFilter{API: "Produce", Partition: "receipts-0"})

	commit(t, transactional(t, cluster), "order 1")

	written.Wait(10 * time.Second)
	if other.Fired() {
		t.Error("the fault for another partition fired")
	}
}

func TestInapplicableFaultShowsItsReason(t *testing.T) {
	recorded := &recordedTest{}
	t.Run("", func(t *testing.T) {
		recorded.TB = t
		cluster := startWithTopic(recorded)
		cluster.Inject("move-leader receipts-0 leader(receipts-0)", map[string]any{"request": "EndTxn"}, 1)
		commit(t, transactional(t, cluster), "order 1")
	})
	want := "never fired: the broker already had the role"
	if len(recorded.errors) != 1 || !strings.Contains(recorded.errors[0], want) {
		t.Errorf("got %q, want %q", recorded.errors, want)
	}
}

func TestRecentEventsNameTheBroker(t *testing.T) {
	cluster := startWithTopic(t)
	cluster.Inject("shutdown b2 60000", nil, 1)
	want := regexp.MustCompile(`(?s)b\d role +role=leader\(receipts-0\).*b2 stopping`)
	if !want.MatchString(cluster.recentEvents(20)) {
		t.Errorf("the events do not match %s", want)
	}
}

func TestDefaultIsOneBrokerWithoutRoles(t *testing.T) {
	broker := Start(t)
	broker.CreateTopic("receipts", 1)
	if roles := broker.Roles(); len(roles) != 0 {
		t.Errorf("got the roles %v", roles)
	}
}

func startWithTopic(t testing.TB) *Broker {
	t.Helper()
	cluster := StartCluster(t, 3)
	cluster.CreateTopic("receipts", 1)
	return cluster
}

func commit(t *testing.T, producer *kgo.Client, value string) {
	t.Helper()
	produce(t, producer, value)
	if err := producer.EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
}
