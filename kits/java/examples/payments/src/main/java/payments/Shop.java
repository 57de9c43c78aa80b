package payments;

import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.StringSerializer;

/** Places the orders. */
final class Shop {
    private static final int ORDERS = 5;

    private Shop() {}

    /** Places the orders and returns the offset after the last one. */
    static long placeOrders(String bootstrapServers) throws ExecutionException, InterruptedException {
        Map<String, Object> settings =
                Map.of("bootstrap.servers", bootstrapServers, "client.id", "shop", "request.timeout.ms", 2000);
        try (Admin admin = Admin.create(settings)) {
            List<NewTopic> topics = List.of(new NewTopic("orders", 1, (short) 1), new NewTopic("receipts", 1, (short) 1));
            admin.createTopics(topics).all().get();
        } catch (ExecutionException error) {
            // The topics already exist if the response to an earlier attempt was lost.
            if (!(error.getCause() instanceof TopicExistsException)) {
                throw error;
            }
        }
        try (KafkaProducer<String, String> producer =
                new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            long end = 0;
            for (int number = 0; number < ORDERS; number++) {
                end = producer.send(new ProducerRecord<>("orders", "order-" + number, "12.50")).get().offset() + 1;
            }
            return end;
        }
    }
}
