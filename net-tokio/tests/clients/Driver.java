// Drives the Java client for `verdict torture --client`, or with default settings for disruptions.py: Driver [PORT]

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.time.Duration;
import java.util.HashMap;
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
    private final Map<String, Object> tuning;
    private KafkaProducer<byte[], byte[]> producer;
    private GroupMember member;
    private String topic;

    private Driver(Map<String, Object> tuning) {
        this.tuning = tuning;
    }

    private void close() {
        if (producer != null) producer.close(Duration.ZERO);
        producer = null;
    }

    private void open(String address, String topic) {
        close();
        this.topic = topic;
        var settings = new HashMap<>(tuning);
        settings.putAll(Map.of("bootstrap.servers", address, "transactional.id", topic));
        producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        producer.initTransactions();
    }

    @SuppressWarnings("removal")
    private String execute(String[] words) throws Exception {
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
            case "subscribe" -> member = GroupMember.open(words[1], words[2], words[3], words[4]);
            case "poll" -> {
                return "ok " + String.join(" ", member.poll());
            }
            case "store" -> member.store(Long.parseLong(words[1]));
            default -> throw new AssertionError("unknown command " + words[0]);
        }
        return "ok";
    }

    private void serve(InputStream input, PrintStream output) {
        new BufferedReader(new InputStreamReader(input)).lines().forEach(line -> {
            try {
                output.println(execute(line.split(" ")));
            } catch (Exception error) {
                var reply = new StringBuilder("error");
                for (Throwable cause = error; cause != null; cause = cause.getCause()) reply.append(' ').append(cause);
                output.println(reply.toString().replace('\n', ' '));
            }
        });
    }

    public static void main(String[] arguments) throws IOException {
        if (arguments.length == 0) {
            Map<String, Object> tuning = Map.of(
                "linger.ms", 0, "request.timeout.ms", 1_500, "max.block.ms", 10_000, "enable.metrics.push", false);
            new Driver(tuning).serve(System.in, System.out);
            return;
        }
        try (var listener = new ServerSocket(Integer.parseInt(arguments[0]), 0, InetAddress.getLoopbackAddress())) {
            while (true) {
                var socket = listener.accept();
                var input = socket.getInputStream();
                var output = new PrintStream(socket.getOutputStream());
                new Thread(() -> new Driver(Map.of()).serve(input, output)).start();
            }
        }
    }
}
