package verdict.broker;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Creates, fills, reads and checks topics through the control API. */
@ExtendWith(VerdictExtension.class)
class TopicsTest {
    @Test
    void recordsRoundTrip(VerdictBroker broker) {
        byte[] bytes = {0, (byte) 0xff};
        broker.createTopic("orders", 2, Map.of("retention.ms", "-1"));
        broker.produce("orders", List.of(
                TopicRecord.ofBytes(bytes, bytes).withHeaderBytes("a", bytes).withPartition(1).withTimestamp(1000),
                TopicRecord.of("é", "\"\0\n").withHeader("a", "b").withHeader("a", "c").withPartition(0),
                TopicRecord.of(null, null).withPartition(0)));

        List<TopicRecord> records = broker.read("orders");
        assertEquals(List.of(0L, 1L, 0L), records.stream().map(TopicRecord::offset).toList());
        TopicRecord text = records.get(0);
        assertEquals(List.of("é", "\"\0\n"), List.of(text.key(), text.value()));
        assertEquals(List.of("ab", "ac"), text.headers().stream().map(it -> it.key() + it.value()).toList());
        assertNull(records.get(1).key());
        assertNull(records.get(1).valueBytes());
        TopicRecord binary = records.get(2);
        assertArrayEquals(bytes, binary.keyBytes());
        assertArrayEquals(bytes, binary.valueBytes());
        assertArrayEquals(bytes, binary.headers().get(0).valueBytes());
        assertEquals(1, binary.partition());
        assertEquals(1000, binary.timestamp());
    }

    @Test
    void waitNeedsCommittedOffsetsAndCheckNeedsTopics(VerdictBroker broker) throws Exception {
        broker.createTopic("orders");
        broker.produce("orders", List.of(TopicRecord.of("order-1", "10")));
        VerdictException error = assertThrows(
                VerdictException.class, () -> broker.waitUntilConsumed("a/b c", "orders", Duration.ofMillis(50)));
        assertTrue(error.getMessage().contains("group a/b c has not consumed offset 0"), error.getMessage());

        try (Admin admin = Admin.create(Map.of("bootstrap.servers", broker.bootstrapServers()))) {
            var offsets = Map.of(new TopicPartition("orders", 0), new OffsetAndMetadata(1));
            admin.alterConsumerGroupOffsets("a/b c", offsets).all().get();
        }
        broker.waitUntilConsumed("a/b c", "orders");

        CheckResult result = broker.check("ordrs", "reciepts");
        assertFalse(result.holds());
        assertTrue(result.toString().contains("nothing to check"), result.toString());
        assertThrows(IllegalArgumentException.class, () -> broker.check("orders", null));
        assertThrows(IllegalArgumentException.class, () -> broker.check("", "receipts"));
    }
}
