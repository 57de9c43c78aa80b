package verdict.broker;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.Base64;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** A record in a topic: {@code TopicRecord.of("order-1", "10").withHeader("source", "web")}. */
public final class TopicRecord {
    /** The record's fields in the control API. */
    private final Map<String, Object> fields;

    TopicRecord(Map<String, Object> fields) {
        this.fields = fields;
    }

    /** A record header. */
    public static final class Header {
        private final TopicRecord pair;

        private Header(Object fields) {
            pair = new TopicRecord(Json.object(fields));
        }

        /** Returns the header's name. */
        public String key() {
            return pair.key();
        }

        /** Returns the value decoded as UTF-8, or null. */
        public String value() {
            return pair.value();
        }

        /** Returns the value, or null. */
        public byte[] valueBytes() {
            return pair.valueBytes();
        }
    }

    /** Creates a record from strings. The key may be null, and a null value is a tombstone. */
    public static TopicRecord of(String key, String value) {
        return new TopicRecord(Map.of()).with("key", key).with("value", value);
    }

    /** Creates a record from binary data. The key may be null, and a null value is a tombstone. */
    public static TopicRecord ofBytes(byte[] key, byte[] value) {
        return new TopicRecord(Map.of()).withBytes("key", key).withBytes("value", value);
    }

    /** Returns a copy with an additional header. */
    public TopicRecord withHeader(String key, String value) {
        return withHeader(of(key, value));
    }

    /** Returns a copy with an additional binary header. */
    public TopicRecord withHeaderBytes(String key, byte[] value) {
        return withHeader(ofBytes(key.getBytes(UTF_8), value));
    }

    /** Returns a copy for this partition. By default, it is chosen from the key as the Java producer does. */
    public TopicRecord withPartition(int partition) {
        return with("partition", (long) partition);
    }

    /** Returns a copy with a timestamp in milliseconds since the Unix epoch. By default, it is the current time. */
    public TopicRecord withTimestamp(long timestamp) {
        return with("timestamp", timestamp);
    }

    /** Returns the key decoded as UTF-8, or null. */
    public String key() {
        return text("key");
    }

    /** Returns the value decoded as UTF-8, or null. */
    public String value() {
        return text("value");
    }

    /** Returns the key, or null. */
    public byte[] keyBytes() {
        return bytes("key");
    }

    /** Returns the value, or null. */
    public byte[] valueBytes() {
        return bytes("value");
    }

    /** Returns the headers in order. */
    public List<Header> headers() {
        return headerFields().stream().map(Header::new).toList();
    }

    /** Returns the partition, or -1 if it is not set. */
    public int partition() {
        return (int) number("partition");
    }

    /** Returns the timestamp in milliseconds since the Unix epoch, or -1 if it is not set. */
    public long timestamp() {
        return number("timestamp");
    }

    /** Returns the offset, or -1 if the record was not read from a topic. */
    public long offset() {
        return number("offset");
    }

    @Override
    public String toString() {
        return Json.write(fields);
    }

    Map<String, Object> fields() {
        return fields;
    }

    private List<?> headerFields() {
        return Json.array(fields.getOrDefault("headers", List.of()));
    }

    private long number(String name) {
        return (Long) fields.getOrDefault(name, -1L);
    }

    private String text(String name) {
        byte[] bytes = bytes(name);
        return bytes == null ? null : new String(bytes, UTF_8);
    }

    private byte[] bytes(String name) {
        if (fields.get(name + "_base64") instanceof String encoded) {
            return Base64.getDecoder().decode(encoded);
        }
        return fields.get(name) instanceof String text ? text.getBytes(UTF_8) : null;
    }

    private TopicRecord withHeader(TopicRecord header) {
        List<Object> headers = new ArrayList<>(headerFields());
        headers.add(header.fields);
        return with("headers", headers);
    }

    private TopicRecord withBytes(String name, byte[] bytes) {
        return bytes == null ? with(name, null) : with(name + "_base64", Base64.getEncoder().encodeToString(bytes));
    }

    private TopicRecord with(String name, Object value) {
        Map<String, Object> copy = new LinkedHashMap<>(fields);
        copy.put(name, value);
        return new TopicRecord(copy);
    }
}
