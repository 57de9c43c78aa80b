import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Creates the clients of one broker, with their default retry settings. */
record Clients(String address) {
    static final Duration POLL = Duration.ofMillis(100);

    /** Returns a record whose key is the number, and whose value starts with it. */
    static ProducerRecord<byte[], byte[]> numbered(String topic, long number, int bytes) {
        byte[] value = ByteBuffer.allocate(bytes).putLong(number).array();
        return new ProducerRecord<>(topic, Arrays.copyOf(value, Long.BYTES), value);
    }

    static double percentile(Collection<Double> values, int percent) {
        return values.stream().sorted().toList().get((values.size() - 1) * percent / 100);
    }

    String createTopic(int partitions) throws Exception {
        String name = "compare-" + UUID.randomUUID();
        try (var admin = Admin.create(Map.of("bootstrap.servers", address))) {
            admin.createTopics(List.of(new NewTopic(name, Optional.of(partitions), Optional.empty()))).all().get();
        }
        return name;
    }

    String deleteTopic(String name) throws Exception {
        try (var admin = Admin.create(Map.of("bootstrap.servers", address))) {
            admin.deleteTopics(List.of(name)).all().get();
        }
        return name;
    }

    KafkaProducer<byte[], byte[]> producer(String transactionalId, int lingerMs) {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", address, "linger.ms", lingerMs));
        if (transactionalId != null) {
            config.put("transactional.id", transactionalId);
        }
        var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
        if (transactionalId != null) {
            producer.initTransactions();
        }
        return producer;
    }

    KafkaConsumer<byte[], byte[]> consumer(String topic) {
        Map<String, Object> config = Map.of("bootstrap.servers", address, "group.id", UUID.randomUUID().toString(),
                "isolation.level", "read_committed", "auto.offset.reset", "earliest", "enable.auto.commit", false);
        var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }
}
