import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;

/**
 * Runs the workloads of compare.py in one virtual machine, which stays warm. Each input line is
 * {@code ADDRESS SECONDS WORKLOAD ARGUMENT...}, and each output line a JSON list.
 */
public record Workloads(Clients clients, int seconds) {
    static final int RECORD_BYTES = 1_000;

    public static void main(String[] unused) {
        try (var input = new Scanner(System.in)) {
            while (input.hasNext()) {
                System.out.println(new Workloads(new Clients(input.next()), input.nextInt()).run(input));
            }
        } catch (Exception error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    List<?> run(Scanner input) throws Exception {
        return switch (input.next()) {
            case "topic" -> List.of('"' + clients.createTopic(input.nextInt()) + '"');
            case "delete" -> List.of('"' + clients.deleteTopic(input.next()) + '"');
            case "pipeline" -> new Pipeline(clients, Pipeline.Service.valueOf(input.next())).measure(input.nextInt(), seconds);
            case "commits" -> commits(input.nextInt());
            case "stream" -> List.of(stream(input.next(), input.nextInt()));
            case "read" -> readBesideProducer(input.next(), input.nextInt());
            default -> throw new IllegalArgumentException("unknown workload");
        };
    }

    /** Returns the commits per second of all producers, and the median ms of a transaction. */
    List<Double> commits(int producers) throws Exception {
        ExecutorService threads = Executors.newCachedThreadPool();
        Callable<List<Double>> producer = this::latenciesOfOneProducer;
        double rate = 0;
        List<Double> all = new ArrayList<>();
        for (Future<List<Double>> latencies : threads.invokeAll(Collections.nCopies(producers, producer))) {
            rate += 1e3 / latencies.get().stream().mapToDouble(ms -> ms).average().orElseThrow();
            all.addAll(latencies.get());
        }
        threads.shutdown();
        return List.of(rate, Clients.percentile(all, 50));
    }

    List<Double> latenciesOfOneProducer() throws Exception {
        String topic = clients.createTopic(1);
        try (var producer = clients.producer(topic, 0)) {
            producer.partitionsFor(topic);
            long start = System.nanoTime();
            List<Double> latencies = new ArrayList<>();
            while (System.nanoTime() - start < TimeUnit.SECONDS.toNanos(seconds)) {
                long begin = System.nanoTime();
                producer.beginTransaction();
                producer.send(Clients.numbered(topic, latencies.size(), RECORD_BYTES));
                // Otherwise the client can send EndTxn before the record (docs/manual/tested-software.md).
                producer.flush();
                producer.commitTransaction();
                latencies.add((System.nanoTime() - begin) / 1e6);
            }
            return latencies;
        }
    }

    /** Writes keyed records at full speed while a consumer reads them. Returns MB/s. */
    double stream(String topic, int records) throws Exception {
        try (var producer = clients.producer(null, 1); var consumer = clients.consumer(topic)) {
            long deadline = System.nanoTime() + TimeUnit.MINUTES.toNanos(1);
            while (consumer.assignment().isEmpty()) {
                if (System.nanoTime() > deadline) {
                    throw new TimeoutException("the consumer got no partitions");
                }
                consumer.poll(Clients.POLL);
            }
            consumer.endOffsets(consumer.assignment()).forEach(consumer::seek);
            var rate = CompletableFuture.supplyAsync(() -> megabytesPerSecond(consumer, records));
            for (int number = 0; number < records; number++) {
                producer.send(Clients.numbered(topic, number, RECORD_BYTES));
            }
            return rate.get();
        }
    }

    /** Reads a topic from its start. Returns MB/s, and the p99 in ms of single writes to another topic. */
    List<Double> readBesideProducer(String topic, int records) throws Exception {
        var record = Clients.numbered(clients.createTopic(1), 0, RECORD_BYTES);
        try (var producer = clients.producer(null, 0); var consumer = clients.consumer(topic)) {
            producer.send(record).get();
            var rate = CompletableFuture.supplyAsync(() -> megabytesPerSecond(consumer, records));
            List<Double> latencies = new ArrayList<>();
            while (!rate.isDone()) {
                long start = System.nanoTime();
                producer.send(record).get();
                latencies.add((System.nanoTime() - start) / 1e6);
                Thread.sleep(2);
            }
            return List.of(rate.get(), Clients.percentile(latencies, 99));
        }
    }

    static double megabytesPerSecond(KafkaConsumer<byte[], byte[]> consumer, int records) {
        long start = System.nanoTime();
        int received = 0;
        while (received < records) {
            int count = consumer.poll(Duration.ofMinutes(1)).count();
            if (count == 0) {
                throw new IllegalStateException("only " + received + " of " + records + " records arrived");
            }
            received += count;
        }
        return 1e3 * RECORD_BYTES * records / (System.nanoTime() - start);
    }
}
