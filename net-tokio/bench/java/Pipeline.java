import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Compares the transactions of running brokers, with the default retry settings of Kafka's Java client.
 *
 * <pre>java -cp "$KAFKA_HOME/libs/*" Pipeline.java NAME=HOST:PORT...</pre>
 */
public record Pipeline(String address) {
    static final int ROUNDS = 3;
    static final int SERVICES = 3;
    static final int RECORDS = 200;
    static final Duration INTERVAL = Duration.ofMillis(20);
    static final Duration POLL = Duration.ofMillis(100);

    public static void main(String[] brokers) throws Exception {
        if (brokers.length == 0 || !Arrays.stream(brokers).allMatch(it -> it.contains("="))) {
            throw new IllegalArgumentException("expected NAME=HOST:PORT for each broker");
        }
        Map<String, List<Double>> results = new TreeMap<>();
        // Round 0 warms up the virtual machines.
        for (int round = 0; round <= ROUNDS; round++) {
            for (String broker : brokers) {
                String[] parts = broker.split("=", 2);
                Map<String, Double> figures = new Pipeline(parts[1]).measure();
                if (round > 0) {
                    figures.forEach((name, value) ->
                            results.computeIfAbsent(name + ", " + parts[0], it -> new ArrayList<>()).add(value));
                }
            }
        }
        results.forEach((name, values) -> System.out.printf("%-60s %8.1f%n", name, percentile(values, 50)));
    }

    static double percentile(List<Double> values, int percent) {
        return values.stream().sorted().toList().get((values.size() - 1) * percent / 100);
    }

    Map<String, Double> measure() throws Exception {
        List<Double> transactional = latencies(true);
        return Map.of(
                "pipeline with transactions, p50 ms", percentile(transactional, 50),
                "pipeline with transactions, p99 ms", percentile(transactional, 99),
                "pipeline without transactions, p50 ms", percentile(latencies(false), 50),
                "commits per second of one producer", commitRate());
    }

    /** Returns the milliseconds from each record's scheduled start until it has passed all services. */
    List<Double> latencies(boolean isTransactional) throws Exception {
        List<String> topics = createTopics(SERVICES + 1);
        var isDone = new AtomicBoolean();
        ExecutorService threads = Executors.newCachedThreadPool();
        List<Future<?>> tasks = new ArrayList<>();
        try (var source = producer(null); var sink = consumer(topics.get(SERVICES))) {
            IntStream.range(0, SERVICES).forEach(at ->
                    tasks.add(threads.submit(() -> copy(topics.get(at), topics.get(at + 1), isTransactional, isDone))));
            // This record arrives once all groups have formed.
            source.send(stamped(topics.get(0), 0));
            receive(sink, 1);
            tasks.add(threads.submit(() -> {
                long due = System.nanoTime();
                for (int sent = 0; sent < RECORDS; sent++) {
                    due += INTERVAL.toNanos();
                    while (System.nanoTime() < due) {
                        LockSupport.parkNanos(due - System.nanoTime());
                    }
                    source.send(stamped(topics.get(0), due));
                }
            }));
            return receive(sink, RECORDS);
        } finally {
            isDone.set(true);
            threads.shutdown();
            for (Future<?> task : tasks) {
                task.get();
            }
        }
    }

    static ProducerRecord<byte[], byte[]> stamped(String topic, long nanos) {
        return new ProducerRecord<>(topic, ByteBuffer.allocate(100).putLong(nanos).array());
    }

    static List<Double> receive(KafkaConsumer<byte[], byte[]> sink, int count) throws TimeoutException {
        List<Double> latencies = new ArrayList<>();
        long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(1);
        while (latencies.size() < count) {
            if (System.nanoTime() > deadline) {
                throw new TimeoutException("only " + latencies.size() + " of " + count + " records arrived");
            }
            for (var record : sink.poll(POLL)) {
                latencies.add((System.nanoTime() - ByteBuffer.wrap(record.value()).getLong()) / 1e6);
            }
        }
        return latencies;
    }

    void copy(String from, String to, boolean isTransactional, AtomicBoolean isDone) {
        try (var input = consumer(from); var output = producer(isTransactional ? to : null)) {
            while (!isDone.get()) {
                var records = input.poll(POLL);
                if (records.isEmpty()) {
                    continue;
                }
                if (isTransactional) {
                    output.beginTransaction();
                }
                records.forEach(record -> output.send(new ProducerRecord<>(to, record.value())));
                if (isTransactional) {
                    output.sendOffsetsToTransaction(records.nextOffsets(), input.groupMetadata());
                    output.commitTransaction();
                } else {
                    output.flush();
                    input.commitSync(records.nextOffsets());
                }
            }
        }
    }

    double commitRate() throws Exception {
        String topic = createTopics(1).get(0);
        try (var producer = producer(topic)) {
            long start = System.nanoTime();
            int commits = 0;
            while (System.nanoTime() - start < INTERVAL.toNanos() * RECORDS) {
                producer.beginTransaction();
                producer.send(stamped(topic, 0));
                producer.commitTransaction();
                commits++;
            }
            return commits * 1e9 / (System.nanoTime() - start);
        }
    }

    List<String> createTopics(int count) throws Exception {
        List<String> names = IntStream.range(0, count).mapToObj(at -> "pipeline-" + UUID.randomUUID()).toList();
        try (var admin = Admin.create(Map.of("bootstrap.servers", address))) {
            admin.createTopics(names.stream().map(name -> new NewTopic(name, 1, (short) 1)).toList()).all().get();
        }
        return names;
    }

    KafkaProducer<byte[], byte[]> producer(String transactionalId) {
        Map<String, Object> config = new HashMap<>(Map.of("bootstrap.servers", address, "linger.ms", 0));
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
        Map<String, Object> config = Map.of("bootstrap.servers", address, "group.id", topic,
                "isolation.level", "read_committed", "auto.offset.reset", "earliest", "enable.auto.commit", false);
        var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        return consumer;
    }
}
