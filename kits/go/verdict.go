// Package verdict starts a Kafka broker for tests that can lose responses, crash and fence producers on demand.
//
// The package is a single file that uses only the standard library. Copy it, or require the module.
package verdict

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strconv"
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

// Broker is a dedicated Kafka broker, or cluster of brokers, that starts empty. If it rejects a control request, the
// test fails immediately.
type Broker struct {
	// BootstrapServers is the address that clients connect to.
	BootstrapServers string
	// StrictFaults makes a fault that never fired fail the test, instead of causing a warning.
	// It is true unless VERDICT_STRICT_FAULTS is 0.
	StrictFaults bool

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
	// Partition, such as "orders-0", applies to Produce, Fetch, ListOffsets, ShareFetch and ShareAcknowledge.
	Partition string
}

// Fault is an injected fault. It fires once, when its trigger matches.
type Fault struct {
	broker   *Broker
	number   int
	spec     map[string]any
	optional bool
}

// faultStatus is the state of a fault. Reason is empty unless the fault could not be applied at its trigger.
type faultStatus struct {
	Fired  bool
	Reason string
}

// Event is a broker event: "at_us", "event" ("request", "response", "fault", "crashed", …) and event-specific
// fields. In a cluster, "broker" is the number of the broker that the event concerns.
type Event map[string]any

// Record is a record in a topic. A nil Key is a null key, and a nil Value is a tombstone.
type Record struct {
	Key, Value []byte
	Headers    []Header
	// Partition is optional in Produce. By default, it is chosen from the key as the Java producer does.
	Partition *int
	// Timestamp is optional in Produce. By default, it is the current time.
	Timestamp time.Time
	// Offset is set by Read and ignored by Produce.
	Offset int64
}

// Header is a record header.
type Header struct {
	Key   string
	Value []byte
}

// StringRecord returns a record with the given key and value.
func StringRecord(key, value string) Record {
	return Record{Key: []byte(key), Value: []byte(value)}
}

// Start starts a broker for this test, with settings such as "num.partitions=3". It runs the binary named by
// VERDICT_BINARY, or `verdict` from PATH. If the test fails, the broker's recent events are appended to the test log.
// Under `verdict rehearse`, Start connects to the broker that the command started.
func Start(t testing.TB, settings ...string) *Broker {
	t.Helper()
	return StartCluster(t, 1, settings...)
}

// StartCluster is like Start, but starts 1 to 9 brokers, named b0, b1, …, behind one bootstrap address.
func StartCluster(t testing.TB, brokers int, settings ...string) *Broker {
	t.Helper()
	broker := &Broker{t: t, control: os.Getenv("VERDICT_CONTROL")}
	broker.StrictFaults = os.Getenv("VERDICT_STRICT_FAULTS") != "0"
	if broker.control == "" {
		broker.control = serve(t, brokers, settings)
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
func serve(t testing.TB, brokers int, settings []string) string {
	t.Helper()
	binary := os.Getenv("VERDICT_BINARY")
	if binary == "" {
		binary = "verdict"
	}
	command := exec.Command(binary, "serve", "--ephemeral", "--listen", "127.0.0.1:0", "--control", "127.0.0.1:0")
	if brokers != 1 {
		command.Args = append(command.Args, "--brokers", strconv.Itoa(brokers))
	}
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

// CreateTopic creates a topic, with one partition if partitions is 0, and with optional topic properties such as
// "cleanup.policy=compact".
func (b *Broker) CreateTopic(name string, partitions int, config ...string) {
	b.t.Helper()
	properties := map[string]string{}
	for _, property := range config {
		key, value, found := strings.Cut(property, "=")
		if !found {
			b.t.Fatalf("verdict: topic property %q must have the form name=value", property)
		}
		properties[key] = value
	}
	body := map[string]any{"name": name, "partitions": cmp.Or(partitions, 1), "config": properties}
	b.request(http.MethodPost, "/topics", body, nil)
}

// Produce appends records to an existing topic. Injected faults do not apply to these requests.
func (b *Broker) Produce(topic string, records ...Record) {
	b.t.Helper()
	encoded := make([]map[string]any, len(records))
	for i, record := range records {
		encoded[i] = record.encode()
	}
	b.request(http.MethodPost, "/topics/"+url.PathEscape(topic)+"/records", map[string]any{"records": encoded}, nil)
}

// Read returns the records that a read_committed consumer can read, ordered by partition and offset.
func (b *Broker) Read(topic string) []Record {
	b.t.Helper()
	var response struct{ Records []recordJSON }
	b.request(http.MethodGet, "/topics/"+url.PathEscape(topic)+"/records", nil, &response)
	var records []Record
	for _, record := range response.Records {
		records = append(records, record.decode())
	}
	return records
}

// WaitUntilConsumed blocks until the group's committed offsets are past all committed records that the topic has now.
// If the topic has no records or the timeout expires, the test fails immediately. A timeout of 0 means 30 seconds, and
// the broker waits at most 10 minutes.
func (b *Broker) WaitUntilConsumed(group, topic string, timeout time.Duration) {
	b.t.Helper()
	timeout = cmp.Or(timeout, 30*time.Second)
	body := map[string]any{"topic": topic, "wait_ms": timeout.Milliseconds()}
	if _, err := b.send(http.MethodPost, "/groups/"+url.PathEscape(group)+"/wait", body, timeout); err != nil {
		b.t.Fatalf("verdict: WaitUntilConsumed: %v", err)
	}
}

// LoseResponse makes the broker handle the request and then close the connection without responding.
func (b *Broker) LoseResponse(filter RequestFilter) *Fault {
	b.t.Helper()
	return b.Inject("lose-response", filter.trigger("response"), filter.Nth)
}

// WithholdResponse makes the broker handle the request and then send nothing more on the connection. The connection
// stays open, so the client times out.
func (b *Broker) WithholdResponse(filter RequestFilter) *Fault {
	b.t.Helper()
	return b.Inject("hang-response", filter.trigger("response"), filter.Nth)
}

// LoseRequest closes the connection before the broker handles the request.
func (b *Broker) LoseRequest(filter RequestFilter) *Fault {
	b.t.Helper()
	return b.Inject("lose-request", filter.trigger("request"), filter.Nth)
}

// DelayResponse delays the response by the given duration.
func (b *Broker) DelayResponse(filter RequestFilter, delay time.Duration) *Fault {
	b.t.Helper()
	return b.Inject(fmt.Sprintf("delay-response %d", delay.Milliseconds()), filter.trigger("response"), filter.Nth)
}

// Reject makes the broker respond with an error, such as "NOT_COORDINATOR", without handling the request.
func (b *Broker) Reject(filter RequestFilter, kafkaError string) *Fault {
	b.t.Helper()
	return b.Inject("reject "+kafkaError, filter.trigger("request"), filter.Nth)
}

// HoldAt pauses the broker at a mark, a named point in its code such as "txn.prepare.persisted", until Resume.
func (b *Broker) HoldAt(mark string) *Fault {
	b.t.Helper()
	return b.Inject("block", map[string]any{"mark": mark}, 1)
}

// Inject injects any fault that the control API supports, such as "disk-full" at {"disk": "WriteSync"}.
// If at is nil or empty, the fault has no trigger and is applied immediately.
func (b *Broker) Inject(action string, at map[string]any, nth int) *Fault {
	b.t.Helper()
	if at == nil {
		at = map[string]any{}
	}
	fault := &Fault{broker: b, spec: map[string]any{"at": at, "nth": max(nth, 1), "do": action}}
	var status struct{ Fault int }
	b.request(http.MethodPost, "/faults", fault.spec, &status)
	fault.number = status.Fault
	b.t.Cleanup(fault.check)
	return fault
}

// Optional allows the test to end although the fault has not fired. It returns the fault.
func (f *Fault) Optional() *Fault {
	f.optional = true
	return f
}

// check reports the fault if the test has passed without it.
func (f *Fault) check() {
	b := f.broker
	if f.optional || b.t.Failed() || b.t.Skipped() {
		return
	}
	var status faultStatus
	body, err := b.send(http.MethodGet, fmt.Sprintf("/faults/%d", f.number), nil, 0)
	problem := "never fired"
	if errors.As(err, new(*url.Error)) {
		problem = "cannot be checked, because the broker does not respond"
	} else if err != nil || json.Unmarshal(body, &status) != nil || status.Fired {
		// The broker rejects the request if the fault was removed through the control API.
		return
	}
	message := fmt.Sprintf("fault %v %s%s. Correct the trigger, or call Optional on the fault.",
		f.spec, problem, status.detail())
	if b.StrictFaults {
		b.t.Errorf("verdict: %s", message)
	} else {
		fmt.Fprintf(os.Stderr, "WARNING: %s: %s\n", b.t.Name(), message)
	}
}

// Resume resumes everything that HoldAt or another "block" fault has paused.
func (b *Broker) Resume() {
	b.t.Helper()
	b.request(http.MethodPost, "/continue", nil, nil)
}

// Crash simulates a power failure of the given duration. It returns when all brokers are ready again, on the same port.
func (b *Broker) Crash(down time.Duration) {
	b.t.Helper()
	b.request(http.MethodPost, "/crash", map[string]any{"down_ms": down.Milliseconds()}, nil)
}

// Restart shuts all brokers down cleanly and starts them. It returns when they are ready again, on the same port.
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

// Roles returns the broker number of each leader and coordinator, or an empty map for a single broker. The keys have
// the forms "leader(orders-0)", "coordinator(transaction:ID)" and "coordinator(group:ID)".
func (b *Broker) Roles() map[string]int {
	b.t.Helper()
	var state struct{ Roles map[string]int }
	b.request(http.MethodGet, "/broker", nil, &state)
	return state.Roles
}

// Events returns the broker's events so far, oldest first.
func (b *Broker) Events() []Event {
	b.t.Helper()
	var events []Event
	b.request(http.MethodGet, "/events?last=500000", nil, &events)
	return events
}

// Check returns the exactly-once violations of the broker and of the application, or nil if there are none. Each
// record in inputTopic must have exactly one record with the same key in outputTopic. If a topic name is empty, the
// test fails immediately.
func (b *Broker) Check(inputTopic, outputTopic string) []string {
	b.t.Helper()
	if inputTopic == "" || outputTopic == "" {
		b.t.Fatalf("verdict: Check needs an input and an output topic, got %q and %q", inputTopic, outputTopic)
	}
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
	return f.status(0).Fired
}

// Wait blocks until the fault fires. If the timeout expires first, the test fails immediately.
func (f *Fault) Wait(timeout time.Duration) {
	f.broker.t.Helper()
	if status := f.status(timeout); !status.Fired {
		f.broker.t.Fatalf("fault did not fire: %v%s", f.spec, status.detail())
	}
}

// status returns the status when the fault has fired or the timeout has expired.
func (f *Fault) status(timeout time.Duration) faultStatus {
	f.broker.t.Helper()
	for deadline := time.Now().Add(timeout); ; {
		var status faultStatus
		wait := min(max(time.Until(deadline), 0), requestTimeout/2)
		f.broker.request(http.MethodGet, fmt.Sprintf("/faults/%d?wait_ms=%d", f.number, wait.Milliseconds()), nil, &status)
		if status.Fired || !time.Now().Before(deadline) {
			return status
		}
	}
}

// detail formats the reason for the end of a message.
func (s faultStatus) detail() string {
	if s.Reason == "" {
		return ""
	}
	return ": " + s.Reason
}

func (r RequestFilter) trigger(direction string) map[string]any {
	at := map[string]any{direction: r.API}
	filters := map[string]string{"client": r.Client, "id": r.TransactionalID, "group": r.Group, "partition": r.Partition}
	for name, value := range filters {
		if value != "" {
			at[name] = value
		}
	}
	return at
}

func (r Record) encode() map[string]any {
	var headers []map[string]any
	for _, header := range r.Headers {
		headers = append(headers, encodeKeyValue([]byte(header.Key), header.Value))
	}
	fields := encodeKeyValue(r.Key, r.Value)
	fields["headers"], fields["partition"] = headers, r.Partition
	if !r.Timestamp.IsZero() {
		fields["timestamp"] = r.Timestamp.UnixMilli()
	}
	return fields
}

// encodeKeyValue relies on encoding/json, which writes a []byte in base64.
func encodeKeyValue(key, value []byte) map[string]any {
	fields := map[string]any{}
	for name, data := range map[string][]byte{"key": key, "value": value} {
		if data != nil {
			name += "_base64"
		}
		fields[name] = data
	}
	return fields
}

// recordJSON is a record or a header in a response. The broker uses base64 only for data that is not valid UTF-8.
type recordJSON struct {
	Key, Value        *string
	KeyBase64         []byte `json:"key_base64"`
	ValueBase64       []byte `json:"value_base64"`
	Headers           []recordJSON
	Partition         *int
	Timestamp, Offset int64
}

func (r recordJSON) decode() Record {
	record := Record{Key: r.KeyBase64, Value: r.ValueBase64, Partition: r.Partition, Offset: r.Offset}
	record.Timestamp = time.UnixMilli(r.Timestamp)
	if r.Key != nil {
		record.Key = []byte(*r.Key)
	}
	if r.Value != nil {
		record.Value = []byte(*r.Value)
	}
	for _, header := range r.Headers {
		decoded := header.decode()
		record.Headers = append(record.Headers, Header{string(decoded.Key), decoded.Value})
	}
	return record
}

func (b *Broker) request(method, path string, body, result any) {
	b.t.Helper()
	text, err := b.send(method, path, body, 0)
	if err == nil && result != nil {
		err = json.Unmarshal(text, result)
	}
	if err != nil {
		b.t.Fatalf("verdict: %s %s: %v", method, path, err)
	}
}

// send returns the response body. extraWait extends the timeout.
func (b *Broker) send(method, path string, body any, extraWait time.Duration) ([]byte, error) {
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
	response, err := (&http.Client{Timeout: requestTimeout + extraWait}).Do(request)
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
	text, err := b.send(http.MethodGet, fmt.Sprintf("/events?last=%d", last), nil, 0)
	var events []Event
	if err == nil {
		err = json.Unmarshal(text, &events)
	}
	if err != nil {
		return err.Error()
	}
	// The events of a cluster have a column for the broker.
	brokerWidth := 0
	if slices.ContainsFunc(events, func(event Event) bool { return event["broker"] != nil }) {
		brokerWidth = 3
	}
	var out strings.Builder
	for _, event := range events {
		atUS, _ := event["at_us"].(float64)
		client, _ := event["client"].(string)
		api, _ := event["api"].(string)
		broker := ""
		if number, found := event["broker"]; found {
			broker = fmt.Sprintf("b%v", number)
		}
		fmt.Fprintf(&out, "%12.6f %-*s%-9v %-20s %-20s", atUS/1e6, brokerWidth, broker, event["event"], client, api)
		for _, name := range slices.Sorted(maps.Keys(event)) {
			if !slices.Contains([]string{"number", "at_us", "broker", "event", "client", "api"}, name) {
				fmt.Fprintf(&out, " %s=%v", name, event[name])
			}
		}
		out.WriteByte('\n')
	}
	return out.String()
}
