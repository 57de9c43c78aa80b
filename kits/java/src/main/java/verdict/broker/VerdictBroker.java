package verdict.broker;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** A dedicated Kafka broker that starts empty, with methods to inject faults. */
public final class VerdictBroker extends DeprecatedAliases.BrokerMethods implements AutoCloseable {
    private static final int MAX_EVENTS = 500_000;

    private final Control control;
    private final String bootstrapServers;
    /** Null if this object did not start the broker. */
    private final BrokerProcess process;

    private VerdictBroker(String control, BrokerProcess process) {
        this.control = new Control(control);
        this.process = process;
        this.bootstrapServers = (String)
                Json.object(this.control.get("/broker", Duration.ZERO)).get("bootstrap_servers");
    }

    /** Connects to a running broker. {@code control} is the URL of its control API. */
    public static VerdictBroker at(String control) {
        return new VerdictBroker(control, null);
    }

    /** Starts a broker, which stops at the latest when this JVM exits. {@link VerdictExtension} does this for tests. */
    public static VerdictBroker start() {
        return start(Map.of());
    }

    /** Starts a broker with the given Kafka properties. */
    public static VerdictBroker start(Map<String, String> settings) {
        BrokerProcess process = new BrokerProcess(settings);
        return new VerdictBroker(process.control, process);
    }

    /** Returns the value for the clients' {@code bootstrap.servers}. */
    public String bootstrapServers() {
        return bootstrapServers;
    }

    /** Handles the first request of an API, such as {@code "EndTxn"}, then closes the connection without responding. */
    public Fault loseResponse(String api) {
        return loseResponse(RequestFilter.of(api));
    }

    /** Handles the request, then closes the connection without responding. */
    public Fault loseResponse(RequestFilter filter) {
        return inject("drop", filter.trigger("response"), filter.number());
    }

    /** Handles the request, then sends nothing more on the connection. It stays open, so the client times out. */
    public Fault withholdResponse(RequestFilter filter) {
        return inject("silence", filter.trigger("response"), filter.number());
    }

    /** Closes the connection before the broker handles the request. */
    public Fault loseRequest(RequestFilter filter) {
        return inject("drop", filter.trigger("request"), filter.number());
    }

    /** Delays the response by the given duration. */
    public Fault delayResponse(RequestFilter filter, Duration delay) {
        return inject("delay " + delay.toMillis(), filter.trigger("response"), filter.number());
    }

    /** Responds with an error, such as {@code "NOT_COORDINATOR"}, without handling the request. */
    public Fault reject(RequestFilter filter, String error) {
        return inject("refuse " + error, filter.trigger("request"), filter.number());
    }

    /** Pauses the broker at a named point in its code ({@code "txn.prepare.persisted"}) until {@link #resume}. */
    public Fault holdAt(String mark) {
        return inject("hold", Map.of("mark", mark), 1);
    }

    /**
     * Injects any fault that the control API supports.
     *
     * @param action the fault's effect, such as {@code "no-space"}
     * @param at the trigger, such as {@code Map.of("disk", "WriteSync")}
     * @param nth the occurrence of the trigger at which the fault fires, starting at 1
     */
    public Fault inject(String action, Map<String, Object> at, int nth) {
        Map<String, Object> spec = new LinkedHashMap<>();
        spec.put("at", at);
        spec.put("nth", nth);
        spec.put("do", action);
        return new Fault(control, control.post("/faults", spec).get("fault"), spec);
    }

    /** Resumes everything that a hold has paused. */
    public void resume() {
        control.post("/continue", null);
    }

    /** Simulates a power failure. Returns when the broker is ready again, on the same port. */
    public void crash() {
        crash(Duration.ofMillis(50));
    }

    /** Simulates a power failure of the given duration. Returns when the broker is ready again, on the same port. */
    public void crash(Duration down) {
        control.post("/crash", Map.of("down_ms", down.toMillis()));
    }

    /** Shuts the broker down cleanly and starts it. Returns when it is ready again, on the same port. */
    public void restart() {
        control.post("/restart", null);
    }

    /** Advances the broker's clock immediately: transactions and group sessions time out, and records expire. */
    public void advance(Duration time) {
        control.post("/advance", Map.of("ms", time.toMillis()));
    }

    /** Removes all members of a consumer group. They lose their partitions immediately. */
    public void removeMembers(String group) {
        control.post("/groups/" + encode(group) + "/remove", null);
    }

    /** Returns the broker's events so far, oldest first. Each has {@code at_us}, {@code event} and its own fields. */
    public List<Map<String, Object>> events() {
        return Events.read(control, MAX_EVENTS);
    }

    String lastEvents(int count) {
        return Events.table(Events.read(control, count));
    }

    /** Returns the complete history, as input for {@code verdict-sim check}. */
    public String history() {
        return control.request("GET", "/history", null, Duration.ZERO);
    }

    /** Checks that the broker kept exactly-once semantics. */
    public CheckResult check() {
        return CheckResult.of(Json.object(control.get("/verdict", Duration.ZERO)));
    }

    /**
     * Checks that the broker and the application kept exactly-once semantics. Each record in {@code inputTopic} must
     * have exactly one record with the same key in {@code outputTopic}.
     */
    public CheckResult check(String inputTopic, String outputTopic) {
        String topics = "?from=" + encode(inputTopic) + "&to=" + encode(outputTopic);
        return CheckResult.of(Json.object(control.get("/verdict" + topics, Duration.ZERO)));
    }

    /** Returns the broker's log, or an empty string if this object did not start the broker. */
    public String log() {
        return process == null ? "" : process.log();
    }

    /** Stops the broker if this object started it. */
    @Override
    public void close() {
        if (process != null) {
            process.close();
        }
    }

    private static String encode(String name) {
        return URLEncoder.encode(name, StandardCharsets.UTF_8).replace("+", "%20");
    }
}
