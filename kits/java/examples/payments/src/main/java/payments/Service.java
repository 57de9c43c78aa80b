package payments;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Charges each order in its own transaction, which commits the receipt and the {@code orders} offset atomically. */
final class Service {
    private static final TopicPartition ORDERS = new TopicPartition("orders", 0);

    private final String bootstrapServers;
    private final boolean broken;

    Service(String bootstrapServers, boolean broken) {
        this.bootstrapServers = bootstrapServers;
        this.broken = broken;
    }

    /** Charges all orders up to an offset. */
    void run(long end) {
        KafkaProducer<String, String> producer = newProducer();
        try (KafkaConsumer<String, String> consumer = newConsumer()) {
            consumer.subscribe(List.of(ORDERS.topic()));
            long next = 0;
            while (next < end) {
                for (ConsumerRecord<String, String> order : consumer.poll(Duration.ofMillis(500))) {
                    try {
                        charge(producer, consumer, order);
                        next = order.offset() + 1;
                    } catch (KafkaException error) {
                        System.out.println("payments: " + order.key() + ": " + error);
                        producer.close(Duration.ZERO);
                        // Initializing a new producer commits or aborts the previous producer's transaction.
                        producer = newProducer();
                        next = broken ? order.offset() : committed(consumer);
                        seek(consumer, next);
                        break;
                    }
                }
            }
        }
        producer.close();
    }

    /**
     * Returns the offset of the first order that has not been charged.
     *
     * <p>The broken version assumes that a commit without a response failed, and charges the order again. The commit
     * may have succeeded, and only the broker knows, so the fixed version fetches the committed offset.
     */
    private static long committed(KafkaConsumer<String, String> consumer) {
        OffsetAndMetadata committed = consumer.committed(Set.of(ORDERS)).get(ORDERS);
        return committed == null ? 0 : committed.offset();
    }

    private static void charge(
            KafkaProducer<String, String> producer,
            KafkaConsumer<String, String> consumer,
            ConsumerRecord<String, String> order) {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>("receipts", order.key(), order.value()));
        Map<TopicPartition, OffsetAndMetadata> position = Map.of(ORDERS, new OffsetAndMetadata(order.offset() + 1));
        producer.sendOffsetsToTransaction(position, consumer.groupMetadata());
        producer.commitTransaction();
    }

    /** Creates the producer that writes receipts, and fences any previous instance. */
    private KafkaProducer<String, String> newProducer() {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", bootstrapServers,
                "client.id", "payments",
                "transactional.id", "payments",
                // A short timeout for each call, because customers are waiting.
                "max.block.ms", 1000,
                "request.timeout.ms", 2000);
        KafkaProducer<String, String> producer =
                new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        while (true) {
            try {
                producer.initTransactions();
                return producer;
            } catch (TimeoutException timeout) {
                System.out.println("payments: " + timeout);
            }
        }
    }

    private KafkaConsumer<String, String> newConsumer() {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", bootstrapServers,
                "client.id", "payments",
                "group.id", "payments",
                "isolation.level", "read_committed",
                "auto.offset.reset", "earliest",
                "enable.auto.commit", false,
                "request.timeout.ms", 2000);
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    private static void seek(KafkaConsumer<String, String> consumer, long offset) {
        // If the partition was revoked, the consumer resumes from the committed offset after it is reassigned.
        if (consumer.assignment().contains(ORDERS)) {
            consumer.seek(ORDERS, offset);
        }
    }
}
