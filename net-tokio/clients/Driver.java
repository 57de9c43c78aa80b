// Drives the Java client for `verdict torture --client`.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HexFormat;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class Driver {
    private KafkaProducer<byte[], byte[]> producer;
    private String topic;

    private void close() {
        if (producer != null) producer.close(Duration.ZERO);
        producer = null;
    }

    private void open(String address, String topic) {
        close();
        this.topic = topic;
        Map<String, Object> settings = Map.of(
            "bootstrap.servers", address, "transactional.id", topic, "linger.ms", 0,
            "request.timeout.ms", 1_500, "max.block.ms", 10_000, "enable.metrics.push", false);
        producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        producer.initTransactions();
    }

    @SuppressWarnings("removal")
    private void execute(String[] words) throws Exception {
        switch (words[0]) {
            case "open" -> open(words[1], words[2]);
            case "begin" -> producer.beginTransaction();
            case "send" -> producer
                .send(new ProducerRecord<>(topic, Integer.valueOf(words[1]), null, HexFormat.of().parseHex(words[2])))
                .get(Long.parseLong(words[3]), TimeUnit.MILLISECONDS);
            case "offset" -> producer.sendOffsetsToTransaction(
                Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(Long.parseLong(words[1]))),
                new ConsumerGroupMetadata(topic));
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "close" -> close();
            default -> throw new AssertionError("unknown command " + words[0]);
        }
    }

    public static void main(String[] arguments) throws Exception {
        var driver = new Driver();
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            try {
                driver.execute(line.split(" "));
                System.out.println("ok");
            } catch (Exception error) {
                System.out.println("error " + error.toString().replace('\n', ' '));
            }
        }
    }
}
