// Package verdict starts a Kafka broker for tests that can lose responses, crash and fence producers on demand.
//
// The package is a single file that uses only the standard library. Copy it, or require the module.
package verdict

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// Timeouts for broker startup, shutdown and control requests.
const (
	startTimeout   = 30 * time.Second
	stopTimeout    = 10 * time.Second
	requestTimeout = 60 * time.Second
)

// Broker is a dedicated Kafka broker that starts empty. If it rejects a control request, the test fails immediately.
type Broker struct {
	// BootstrapServers is the address that clients connect to.
	BootstrapServers string

	t       testing.TB
	control string
}

// RequestFilter selects the request that a fault applies to: the Nth matching request (the first if Nth is 0).
// API is the name used in the Kafka protocol, such as "EndTxn". Other fields match any request if they are empty.
type RequestFilter struct {
	API             string
	Client          string
	TransactionalID string
	Group           string
	Nth             int
}

// Fault is an injected fault. It fires once, when its trigger matches.
type Fault struct {
	broker *Broker
	number int
	spec   map[string]any
}

// Event is a broker event: "at_us", "event" ("request", "response", "fault", "crashed", …) and event-specific
// fields.
type Event map[string]any

// Start starts a broker for this test, with settings such as "num.partitions=3". It runs the binary named by
// VERDICT_BINARY, or `verdict` from PATH. If the test fails, the broker's recent events are appended to the test log.
// Under `verdict rehearse`, Start connects to the broker that the command started.
func Start(t testing.TB, settings ...string) *Broker {
	t.Helper()
	broker := &Broker{t: t, control: os.Getenv("VERDICT_CONTROL")}
	if broker.control == "" {
		broker.control = serve(t, settings)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("recent Verdict events:\n%s", broker.recentEvents(40))
		}
	})
	var state struct {
		BootstrapServers string `json:"bootstrap_servers"`
	}
	broker.request(http.MethodGet, "/broker", nil, &state)
	broker.BootstrapServers = state.BootstrapServers
	return broker
}

// serve starts the broker process and returns the URL of its control API.
func serve(t testing.TB, settings []string) string {
	t.Helper()
	binary := os.Getenv("VERDICT_BINARY")
	if binary == "" {
		binary = "verdict"
	}
	command := exec.Command(binary, "serve", "--ephemeral", "--listen", "127.0.0.1:0", "--control", "127.0.0.1:0")
	for _, setting := range settings {
		command.Args = append(command.Args, "-o", setting)
	}
	// The pipe closes when this process exits for any reason, which stops the broker.
	command.Args = append(command.Args, "--until-stdin-closes")
	var log bytes.Buffer
	command.Stderr = &log
	stdout, err := command.StdoutPipe()
	if err == nil {
		_, err = command.StdinPipe()
	}
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		t.Fatalf("verdict: %v", err)
	}
	t.Cleanup(func() {
		_ = command.Process.Signal(os.Interrupt)
		killTimer := time.AfterFunc(stopTimeout, func() { _ = command.Process.Kill() })
		defer killTimer.Stop()
		_ = command.Wait()
	})
	killTimer := time.AfterFunc(startTimeout, func() { _ = command.Process.Kill() })
	defer killTimer.Stop()
	for lines := bufio.NewScanner(stdout); lines.Scan(); {
		if control, found := strings.CutPrefix(lines.Text(), "control on "); found {
			return control
		}
	}
	_ = command.Wait()
	t.Fatalf("verdict failed to start:\n%s", log.String())
	return ""
}

// LoseResponse makes the broker handle the request and then close the connection without responding.
func (b *Broker) LoseResponse(filter RequestFilter) *Fault {
	b.t.Helper()
	return b.Inject("drop", filter.trigger("response"), filter.Nth)
}

// WithholdResponse makes the broker handle the request and then send nothing more on the connection. The connection
// stays open, so the client times out.
func (b *Broker) WithholdResponse(filter RequestFilter) *Fault {
	b.t.Helper()
	return b.Inject("silence", filter.trigger("response"), filter.Nth)
}

// LoseRequest closes the connection before the broker handles the request.
func (b *Broker) LoseRequest(filter RequestFilter) *Fault {
	b.t.Helper()
	return b.Inject("drop", filter.trigger("request"), filter.Nth)
}

// DelayResponse delays the response by the given duration.
func (b *Broker) DelayResponse(filter RequestFilter, delay time.Duration) *Fault {
	b.t.Helper()
	return b.Inject(fmt.Sprintf("delay %d", delay.Milliseconds()), filter.trigger("response"), filter.Nth)
}

// Reject makes the broker respond with an error, such as "NOT_COORDINATOR", without handling the request.
func (b *Broker) Reject(filter RequestFilter, kafkaError string) *Fault {
	b.t.Helper()
	return b.Inject("refuse "+kafkaError, filter.trigger("request"), filter.Nth)
}

// HoldAt pauses the broker at a mark, a named point in its code such as "txn.prepare.persisted", until Resume.
func (b *Broker) HoldAt(mark string) *Fault {
	b.t.Helper()
	return b.Inject("hold", map[string]any{"mark": mark}, 1)
}

// Inject injects any fault that the control API supports, such as "no-space" at {"disk": "WriteSync"}.
func (b *Broker) Inject(action string, at map[string]any, nth int) *Fault {
	b.t.Helper()
	fault := &Fault{broker: b, spec: map[string]any{"at": at, "nth": max(nth, 1), "do": action}}
	var status struct{ Fault int }
	b.request(http.MethodPost, "/faults", fault.spec, &status)
	fault.number = status.Fault
	return fault
}

// Resume resumes everything that a hold has paused.
func (b *Broker) Resume() {
	b.t.Helper()
	b.request(http.MethodPost, "/continue", nil, nil)
}

// Crash simulates a power failure of the given duration. It returns when the broker is ready again, on the same port.
func (b *Broker) Crash(down time.Duration) {
	b.t.Helper()
	b.request(http.MethodPost, "/crash", map[string]any{"down_ms": down.Milliseconds()}, nil)
}

// Restart shuts the broker down cleanly and starts it. It returns when the broker is ready again, on the same port.
func (b *Broker) Restart() {
	b.t.Helper()
	b.request(http.MethodPost, "/restart", nil, nil)
}

// Advance advances the broker's clock immediately: transactions and group sessions time out, and records expire.
func (b *Broker) Advance(by time.Duration) {
	b.t.Helper()
	b.request(http.MethodPost, "/advance", map[string]any{"ms": by.Milliseconds()}, nil)
}

// RemoveMembers removes all members of a consumer group. They lose their partitions immediately.
func (b *Broker) RemoveMembers(group string) {
	b.t.Helper()
	b.request(http.MethodPost, "/groups/"+url.PathEscape(group)+"/remove", nil, nil)
}

// Events returns the broker's events so far, oldest first.
func (b *Broker) Events() []Event {
	b.t.Helper()
	var events []Event
	b.request(http.MethodGet, "/events?last=500000", nil, &events)
	return events
}

// Check returns the exactly-once violations of the broker and of the application, or nil if there are none. Each
// record in inputTopic must have exactly one record with the same key in outputTopic.
func (b *Broker) Check(inputTopic, outputTopic string) []string {
	b.t.Helper()
	var verdict struct{ Violations []struct{ What string } }
	topics := url.Values{"from": {inputTopic}, "to": {outputTopic}}
	b.request(http.MethodGet, "/verdict?"+topics.Encode(), nil, &verdict)
	var messages []string
	for _, violation := range verdict.Violations {
		messages = append(messages, violation.What)
	}
	return messages
}

// Fired reports whether the fault has fired.
func (f *Fault) Fired() bool {
	f.broker.t.Helper()
	return f.firedWithin(0)
}

// Wait blocks until the fault fires. If the timeout expires first, the test fails immediately.
func (f *Fault) Wait(timeout time.Duration) {
	f.broker.t.Helper()
	if !f.firedWithin(timeout) {
		f.broker.t.Fatalf("fault did not fire: %v", f.spec)
	}
}

func (f *Fault) firedWithin(timeout time.Duration) bool {
	f.broker.t.Helper()
	for deadline := time.Now().Add(timeout); ; {
		var status struct {
			// Released brokers send only "struck". Newer ones send "fired" as well.
			Fired bool `json:"struck"`
		}
		wait := min(max(time.Until(deadline), 0), requestTimeout/2)
		f.broker.request(http.MethodGet, fmt.Sprintf("/faults/%d?wait_ms=%d", f.number, wait.Milliseconds()), nil, &status)
		if status.Fired || !time.Now().Before(deadline) {
			return status.Fired
		}
	}
}

func (r RequestFilter) trigger(direction string) map[string]any {
	at := map[string]any{direction: r.API}
	for name, value := range map[string]string{"client": r.Client, "id": r.TransactionalID, "group": r.Group} {
		if value != "" {
			at[name] = value
		}
	}
	return at
}

func (b *Broker) request(method, path string, body, result any) {
	b.t.Helper()
	text, err := b.send(method, path, body)
	if err == nil && result != nil {
		err = json.Unmarshal(text, result)
	}
	if err != nil {
		b.t.Fatalf("verdict: %s %s: %v", method, path, err)
	}
}

func (b *Broker) send(method, path string, body any) ([]byte, error) {
	var payload bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&payload).Encode(body); err != nil {
			return nil, err
		}
	}
	request, err := http.NewRequest(method, b.control+path, &payload)
	if err != nil {
		return nil, err
	}
	response, err := (&http.Client{Timeout: requestTimeout}).Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusBadRequest {
		err = fmt.Errorf("%s", text)
	}
	return text, err
}

// recentEvents formats the most recent events. It returns errors as text, because the test has already failed.
func (b *Broker) recentEvents(last int) string {
	text, err := b.send(http.MethodGet, fmt.Sprintf("/events?last=%d", last), nil)
	var events []Event
	if err == nil {
		err = json.Unmarshal(text, &events)
	}
	if err != nil {
		return err.Error()
	}
	var out strings.Builder
	for _, event := range events {
		atUS, _ := event["at_us"].(float64)
		client, _ := event["client"].(string)
		api, _ := event["api"].(string)
		fmt.Fprintf(&out, "%12.6f %-9v %-20s %-20s", atUS/1e6, event["event"], client, api)
		for _, name := range slices.Sorted(maps.Keys(event)) {
			if !slices.Contains([]string{"number", "at_us", "event", "client", "api"}, name) {
				fmt.Fprintf(&out, " %s=%v", name, event[name])
			}
		}
		out.WriteByte('\n')
	}
	return out.String()
}

// Deprecated aliases, kept so that existing tests continue to work.

// Deprecated: Use [RequestFilter].
type Call = RequestFilter

// Deprecated: Use [Broker.LoseResponse].
func (b *Broker) LoseAnswer(filter RequestFilter) *Fault {
	b.t.Helper()
	return b.LoseResponse(filter)
}

// Deprecated: Use [Broker.WithholdResponse].
func (b *Broker) SilenceAnswer(filter RequestFilter) *Fault {
	b.t.Helper()
	return b.WithholdResponse(filter)
}

// Deprecated: Use [Broker.DelayResponse].
func (b *Broker) DelayAnswer(filter RequestFilter, delay time.Duration) *Fault {
	b.t.Helper()
	return b.DelayResponse(filter, delay)
}

// Deprecated: Use [Broker.Reject].
func (b *Broker) Refuse(filter RequestFilter, kafkaError string) *Fault {
	b.t.Helper()
	return b.Reject(filter, kafkaError)
}

// Deprecated: Use [Broker.Inject].
func (b *Broker) Order(action string, at map[string]any, nth int) *Fault {
	b.t.Helper()
	return b.Inject(action, at, nth)
}

// Deprecated: Use [Broker.Resume].
func (b *Broker) GoOn() {
	b.t.Helper()
	b.Resume()
}

// Deprecated: Use [Broker.Check].
func (b *Broker) Judge(inputTopic, outputTopic string) []string {
	b.t.Helper()
	return b.Check(inputTopic, outputTopic)
}

// Deprecated: Use [Fault.Fired].
func (f *Fault) Struck() bool {
	f.broker.t.Helper()
	return f.Fired()
}
