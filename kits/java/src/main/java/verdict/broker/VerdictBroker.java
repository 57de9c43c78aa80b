package verdict.broker;

import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;

/** A dedicated Kafka broker, or cluster of brokers, that starts empty, with methods to inject faults. */
public final class VerdictBroker implements AutoCloseable {
    private static final int MAX_EVENTS = 500_000;

    private final Control control;
    private final String bootstrapServers;
    /** Null if this object did not start the broker. */
    private final BrokerProcess process;
    private final List<Fault> faults = new ArrayList<>();
    private volatile boolean strictFaults = !"0".equals(System.getenv("VERDICT_STRICT_FAULTS"));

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
        return startCluster(1, settings);
    }

    /** Starts 1 to 9 brokers, b0, b1, …, behind one bootstrap address. {@link VerdictCluster} does this for tests. */
    public static VerdictBroker startCluster(int brokers) {
        return startCluster(brokers, Map.of());
    }

    /** Starts a cluster whose brokers have the given Kafka properties. */
    public static VerdictBroker startCluster(int brokers, Map<String, String> settings) {
        BrokerProcess process = new BrokerProcess(brokers, settings);
        return new VerdictBroker(process.control, process);
    }

    /** Returns the value for the clients' {@code bootstrap.servers}. */
    public String bootstrapServers() {
        return bootstrapServers;
    }

    /** Creates a topic with one partition. */
    public void createTopic(String name) {
        createTopic(name, 1);
    }

    /** Creates a topic. */
    public void createTopic(String name, int partitions) {
        createTopic(name, partitions, Map.of());
    }

    /** Creates a topic with topic properties, such as {@code Map.of("cleanup.policy", "compact")}. */
    public void createTopic(String name, int partitions, Map<String, String> config) {
        Map<String, Object> body = Map.of("name", name, "partitions", partitions, "config", config);
        control.request("POST", "/topics", body, Duration.ZERO);
    }

    /** Appends records to an existing topic. Injected faults do not apply to these requests. */
    public void produce(String topic, List<TopicRecord> records) {
        Map<String, Object> body = Map.of("records", records.stream().map(TopicRecord::fields).toList());
        control.request("POST", "/topics/" + encode(topic) + "/records", body, Duration.ZERO);
    }

    /** Returns the records that a {@code read_committed} consumer can read, ordered by partition and offset. */
    public List<TopicRecord> read(String topic) {
        Map<String, Object> response = Json.object(control.get("/topics/" + encode(topic) + "/records", Duration.ZERO));
        return Json.array(response.get("records")).stream().map(Json::object).map(TopicRecord::new).toList();
    }

    /** Calls {@link #waitUntilConsumed(String, String, Duration)} with a timeout of 30 seconds. */
    public void waitUntilConsumed(String group, String topic) {
        waitUntilConsumed(group, topic, Duration.ofSeconds(30));
    }

    /**
     * Blocks until the group's committed offsets are past all committed records that the topic has now. The broker
     * waits at most 10 minutes.
     *
     * @throws VerdictException if the topic has no records or the timeout expires
     */
    public void waitUntilConsumed(String group, String topic, Duration timeout) {
        Map<String, Object> body = Map.of("topic", topic, "wait_ms", timeout.toMillis());
        control.request("POST", "/groups/" + encode(group) + "/wait", body, timeout);
    }

    /** Handles the first request of an API, such as {@code "EndTxn"}, then closes the connection without responding. */
    public Fault loseResponse(String api) {
        return loseResponse(RequestFilter.of(api));
    }

    /** Handles the request, then closes the connection without responding. */
    public Fault loseResponse(RequestFilter filter) {
        return inject("lose-response", filter.trigger("response"), filter.number());
    }

    /** Handles the request, then sends nothing more on the connection. It stays open, so the client times out. */
    public Fault withholdResponse(RequestFilter filter) {
        return inject("hang-response", filter.trigger("response"), filter.number());
    }

    /** Closes the connection before the broker handles the request. */
    public Fault loseRequest(RequestFilter filter) {
        return inject("lose-request", filter.trigger("request"), filter.number());
    }

    /** Delays the response by the given duration. */
    public Fault delayResponse(RequestFilter filter, Duration delay) {
        return inject("delay-response " + delay.toMillis(), filter.trigger("response"), filter.number());
    }

    /** Responds with an error, such as {@code "NOT_COORDINATOR"}, without handling the request. */
    public Fault reject(RequestFilter filter, String error) {
        return inject("reject " + error, filter.trigger("request"), filter.number());
    }

    /** Pauses the broker at a named point in its code ({@code "txn.prepare.persisted"}) until {@link #resume}. */
    public Fault holdAt(String mark) {
        return inject("block", Map.of("mark", mark), 1);
    }

    /**
     * Injects any fault that the control API supports.
     *
     * @param action the fault's effect, such as {@code "disk-full"}
     * @param at the trigger, such as {@code Map.of("disk", "WriteSync")}
     * @param nth the occurrence of the trigger at which the fault fires, starting at 1
     */
    public Fault inject(String action, Map<String, Object> at, int nth) {
        Map<String, Object> spec = new LinkedHashMap<>();
        spec.put("at", at);
        spec.put("nth", nth);
        spec.put("do", action);
        Fault fault = new Fault(control, control.post("/faults", spec).get("fault"), spec);
        synchronized (faults) {
            faults.add(fault);
        }
        return fault;
    }

    /** Makes a fault that never fired fail the test, even with {@code VERDICT_STRICT_FAULTS=0}. Returns the broker. */
    public VerdictBroker strictFaults() {
        strictFaults = true;
        return this;
    }

    /** Reports the faults that are not optional and have not fired. The extension and {@link #close} call it. */
    public void checkFaults() {
        List<String> missing = takeFaults().stream().flatMap(it -> it.problem().stream()).toList();
        if (missing.isEmpty()) {
            return;
        }
        String message = String.join("; ", missing) + ". Correct the trigger, or call optional() on the fault.";
        if (strictFaults) {
            throw new AssertionError(message);
        }
        System.err.println("WARNING: " + message);
    }

    List<Fault> takeFaults() {
        synchronized (faults) {
            List<Fault> taken = List.copyOf(faults);
            faults.clear();
            return taken;
        }
    }

    /** Resumes everything that {@link #holdAt} or another {@code block} fault has paused. */
    public void resume() {
        control.post("/continue", null);
    }

    /** Simulates a power failure of all brokers. Returns when they are ready again, on the same port. */
    public void crash() {
        crash(Duration.ofMillis(50));
    }

    /** Simulates a power failure of the given duration. Returns when all brokers are ready again, on the same port. */
    public void crash(Duration down) {
        control.post("/crash", Map.of("down_ms", down.toMillis()));
    }

    /** Shuts all brokers down cleanly and starts them. Returns when they are ready again, on the same port. */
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

    /**
     * Returns the broker number of each leader and coordinator, or an empty map for a single broker. The keys have the
     * forms {@code leader(orders-0)}, {@code coordinator(transaction:ID)} and {@code coordinator(group:ID)}.
     */
    public Map<String, Integer> roles() {
        Map<String, Object> state = Json.object(control.get("/broker", Duration.ZERO));
        Map<String, Integer> roles = new TreeMap<>();
        Json.object(state.get("roles")).forEach((role, broker) -> roles.put(role, ((Number) broker).intValue()));
        return roles;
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
     *
     * @throws IllegalArgumentException if a topic name is null or empty
     */
    public CheckResult check(String inputTopic, String outputTopic) {
        if (inputTopic == null || inputTopic.isEmpty() || outputTopic == null || outputTopic.isEmpty()) {
            throw new IllegalArgumentException("check needs an input and an output topic, got "
                    + Json.write(inputTopic) + " and " + Json.write(outputTopic));
        }
        String topics = "?from=" + encode(inputTopic) + "&to=" + encode(outputTopic);
        return CheckResult.of(Json.object(control.get("/verdict" + topics, Duration.ZERO)));
    }

    /** Returns the broker's log, or an empty string if this object did not start the broker. */
    public String log() {
        return process == null ? "" : process.log();
    }

    /** Reports the faults that never fired, and stops the broker if this object started it. */
    @Override
    public void close() {
        try {
            checkFaults();
        } finally {
            if (process != null) {
                process.close();
            }
        }
    }

    private static String encode(String name) {
        return URLEncoder.encode(name, StandardCharsets.UTF_8).replace("+", "%20");
    }
}
