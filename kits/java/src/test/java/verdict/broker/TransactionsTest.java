package verdict.broker;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.time.Duration;
import java.util.List;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;

/** Injects faults into transactions of the Apache Kafka Java client and checks the outcome. */
@ExtendWith(VerdictExtension.class)
@Timeout(60)
class TransactionsTest {
    @BeforeEach
    void createTopic(VerdictBroker broker) throws Exception {
        Clients.create(broker, "receipts");
    }

    @Test
    void commitAppliesOnceWhenResponseIsLost(VerdictBroker broker) {
        try (KafkaProducer<String, String> producer = Clients.transactional(broker, "payments")) {
            Fault fault = broker.loseResponse(RequestFilter.of("EndTxn").transactionalId("payments"));
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("receipts", "order 1"));
            producer.commitTransaction();
            fault.await();
            assertEquals(List.of("order 1"), Clients.committed(broker, "receipts", 1));
        }
    }

    @Test
    void producerIsFencedAfterTransactionTimeout(VerdictBroker broker) {
        try (KafkaProducer<String, String> producer = Clients.transactional(broker, "payments")) {
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("receipts", "too late"));
            producer.flush();
            broker.advance(Duration.ofMinutes(15));
            assertThrows(KafkaException.class, producer::commitTransaction);
            assertEquals(List.of(), Clients.committed(broker, "receipts", 0));
        }
    }

    @Test
    void commitIsInvisibleUntilMarkersAreWritten(VerdictBroker broker) {
        try (KafkaProducer<String, String> producer = Clients.transactional(broker, "payments")) {
            Fault held = broker.holdAt("txn.prepare.persisted");
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("receipts", "order 1"));
            producer.commitTransaction();
            held.await();
            assertEquals(List.of(), Clients.committed(broker, "receipts", 0));
            broker.resume();
        }
        // Initializing a new producer waits for the previous transaction to complete.
        Clients.transactional(broker, "payments").close();
        assertEquals(List.of("order 1"), Clients.committed(broker, "receipts", 1));
    }

    @Test
    void preparedCommitSurvivesCrash(VerdictBroker broker) {
        try (KafkaProducer<String, String> producer = Clients.transactional(broker, "payments")) {
            Fault held = broker.holdAt("txn.prepare.persisted");
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("receipts", "order 1"));
            producer.commitTransaction();
            held.await();
            broker.crash();
        }
        Clients.transactional(broker, "payments").close();
        assertEquals(List.of("order 1"), Clients.committed(broker, "receipts", 1));
    }
}
