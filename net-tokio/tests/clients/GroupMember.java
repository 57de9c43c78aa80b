// The consumers of Driver.java.

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;

abstract class GroupMember {
    /** The value of each record is its offset. */
    final LinkedBlockingQueue<String> received = new LinkedBlockingQueue<>();

    static GroupMember open(String address, String topic, String group, String style) {
        if (style.equals("streams")) return new Streams(address, topic, group);
        return new Consumer(address, topic, group, style.equals("commitAsync"));
    }

    abstract void receive() throws Exception;

    abstract void store(long offset) throws Exception;

    List<String> poll() throws Exception {
        receive();
        var offsets = new ArrayList<String>();
        received.drainTo(offsets);
        return offsets;
    }

    private static class Consumer extends GroupMember {
        private final KafkaConsumer<String, String> consumer;
        private final TopicPartition partition;
        private final boolean isAsync;

        Consumer(String address, String topic, String group, boolean isAsync) {
            Map<String, Object> settings = Map.of(
                "bootstrap.servers", address, "group.id", group, "auto.offset.reset", "earliest", "enable.auto.commit", false);
            consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(topic));
            partition = new TopicPartition(topic, 0);
            this.isAsync = isAsync;
        }

        void receive() {
            consumer.poll(Duration.ofMillis(100)).forEach(it -> received.add(it.value()));
        }

        void store(long offset) throws Exception {
            var offsets = Map.of(partition, new OffsetAndMetadata(offset));
            if (!isAsync) {
                consumer.commitSync(offsets);
                return;
            }
            var result = new CompletableFuture<Exception>();
            consumer.commitAsync(offsets, (committed, error) -> result.complete(error));
            while (!result.isDone()) receive();
            if (result.get() != null) throw result.get();
        }
    }

    /** Copies its input, exactly once, to the topic that has the name of its group. */
    private static class Streams extends GroupMember {
        private volatile Throwable failure;

        Streams(String address, String topic, String group) {
            var settings = new Properties();
            settings.putAll(Map.of("bootstrap.servers", address, "application.id", group, "processing.guarantee", "exactly_once_v2"));
            var builder = new StreamsBuilder();
            builder.stream(topic, Consumed.with(Serdes.String(), Serdes.String())).peek((key, value) -> received.add(value)).to(group);
            var streams = new KafkaStreams(builder.build(), settings);
            streams.setUncaughtExceptionHandler(error -> {
                failure = error;
                return StreamThreadExceptionResponse.SHUTDOWN_CLIENT;
            });
            streams.start();
        }

        void receive() throws Exception {
            if (failure != null) throw new Exception(failure);
        }

        /** Kafka Streams commits by itself. */
        void store(long offset) {}
    }
}
