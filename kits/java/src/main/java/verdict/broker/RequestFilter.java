package verdict.broker;

import java.util.LinkedHashMap;
import java.util.Map;

/** Selects the request for a fault: {@code RequestFilter.of("EndTxn").transactionalId("payments").nth(3)}. */
public final class RequestFilter {
    private final Map<String, Object> fields;
    private final int nth;

    private RequestFilter(Map<String, Object> fields, int nth) {
        this.fields = fields;
        this.nth = nth;
    }

    /** Matches the first request of an API, named as in the Kafka protocol. {@code "*"} matches any API. */
    public static RequestFilter of(String api) {
        return new RequestFilter(Map.of("api", api), 1);
    }

    /** Matches only requests with this {@code client.id}. */
    public RequestFilter client(String id) {
        return with("client", id);
    }

    /** Matches only requests with this {@code transactional.id}. */
    public RequestFilter transactionalId(String id) {
        return with("id", id);
    }

    /** Matches only requests with this {@code group.id}. */
    public RequestFilter group(String id) {
        return with("group", id);
    }

    /**
     * Matches only requests for this partition, such as {@code "orders-0"}. The API must be Produce, Fetch,
     * ListOffsets, ShareFetch or ShareAcknowledge.
     */
    public RequestFilter partition(String topicPartition) {
        return with("partition", topicPartition);
    }

    /** Selects the nth matching request instead of the first: 3 skips two requests. */
    public RequestFilter nth(int number) {
        return new RequestFilter(fields, number);
    }

    int number() {
        return nth;
    }

    /** Returns the fault's trigger. {@code direction} is {@code "request"} or {@code "response"}. */
    Map<String, Object> trigger(String direction) {
        Map<String, Object> trigger = new LinkedHashMap<>(fields);
        trigger.put(direction, trigger.remove("api"));
        return trigger;
    }

    private RequestFilter with(String name, String value) {
        Map<String, Object> copy = new LinkedHashMap<>(fields);
        copy.put(name, value);
        return new RequestFilter(copy, nth);
    }
}
