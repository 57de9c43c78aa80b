package verdict.broker;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;
import static org.junit.platform.testkit.engine.EventConditions.finishedWithFailure;
import static org.junit.platform.testkit.engine.TestExecutionResultConditions.message;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.platform.testkit.engine.EngineTestKit;

/** Moves roles and stops brokers of a cluster under transactions of the Apache Kafka Java client. */
@VerdictCluster(brokers = 3)
@Timeout(30)
class ClusterTest {
    @BeforeEach
    void createTopic(VerdictBroker cluster) {
        cluster.createTopic("receipts");
    }

    @Test
    void transactionSurvivesCoordinatorMove(VerdictBroker cluster) {
        assertSurvivesMove(cluster, "move-coordinator payments", "EndTxn", "coordinator(transaction:payments)");
    }

    @Test
    void transactionSurvivesLeaderMove(VerdictBroker cluster) {
        assertSurvivesMove(cluster, "move-leader receipts-0", "Produce", "leader(receipts-0)");
    }

    @Test
    void newClientReachesClusterWhileFirstBrokerIsDown(VerdictBroker cluster) {
        cluster.inject("crash-broker b0 60000", Map.of(), 1);
        commit(cluster, "receipts");
        assertEquals(List.of("order 1"), Clients.committed(cluster, "receipts", 1));
        assertFalse(cluster.roles().containsValue(0), cluster.roles().toString());
    }

    @Test
    void partitionFilterSkipsOtherPartitions(VerdictBroker cluster) {
        cluster.createTopic("audit");
        Fault fault = cluster.loseResponse(RequestFilter.of("Produce").partition("receipts-0"));
        commit(cluster, "audit");
        assertFalse(fault.fired());
        commit(cluster, "receipts");
        fault.await();
    }

    @Test
    void inapplicableFaultShowsItsReason(VerdictBroker cluster) {
        Fault fault = cluster.inject("move-leader receipts-0 leader(receipts-0)", Map.of("request", "EndTxn"), 1);
        commit(cluster, "receipts");
        assertMessage(
                "did not fire: the broker already had the role",
                assertThrows(AssertionError.class, () -> fault.await(Duration.ZERO)));
        assertMessage(
                "never fired: the broker already had the role",
                assertThrows(AssertionError.class, cluster::checkFaults));
    }

    @Test
    void recentEventsNameTheBroker(VerdictBroker cluster) {
        cluster.inject("shutdown b2 60000", Map.of(), 1);
        Fault fault = cluster.loseResponse("EndTxn").optional();
        assertMessage(
                "(?s)b\\d role +role=leader\\(receipts-0\\).*b2 stopping",
                assertThrows(AssertionError.class, () -> fault.await(Duration.ZERO)));
    }

    @Test
    @VerdictCluster(brokers = 1)
    void methodAnnotationOverridesClassAnnotation(VerdictBroker broker) {
        assertEquals(Map.of(), broker.roles());
    }

    @Test
    void invalidNumberOfBrokersIsRejected() {
        assertMessage("--brokers", assertThrows(VerdictException.class, () -> VerdictBroker.startCluster(0)));
    }

    @Test
    void methodCannotResizeSharedCluster() {
        EngineTestKit.engine("junit-jupiter")
                .selectors(selectClass(SharedExample.class))
                .execute()
                .testEvents()
                .assertStatistics(statistics -> statistics.succeeded(1))
                .assertThatEvents()
                .haveExactly(1, finishedWithFailure(message(text -> text.contains("shares, which has 2"))));
    }

    /** Only the test above runs this class, because Surefire skips static nested classes. */
    @VerdictCluster(brokers = 2)
    static class SharedExample {
        @BeforeAll
        static void createTopic(VerdictBroker cluster) {
            cluster.createTopic("receipts");
        }

        @Test
        void usesSharedCluster(VerdictBroker cluster) {
            assertTrue(cluster.roles().containsKey("leader(receipts-0)"));
        }

        @Test
        @VerdictCluster(brokers = 3)
        void asksForMoreBrokers(VerdictBroker cluster) {}
    }

    private static void assertSurvivesMove(VerdictBroker cluster, String action, String api, String role) {
        try (KafkaProducer<String, String> producer = Clients.transactional(cluster, "payments")) {
            int before = cluster.roles().get(role);
            Fault fault = cluster.inject(action, Map.of("request", api), 1);
            commit(producer, "receipts");
            assertTrue(fault.fired());
            assertNotEquals(before, cluster.roles().get(role).intValue());
        }
        assertEquals(List.of("order 1"), Clients.committed(cluster, "receipts", 1));
    }

    private static void commit(VerdictBroker cluster, String topic) {
        try (KafkaProducer<String, String> producer = Clients.transactional(cluster, "payments")) {
            commit(producer, topic);
        }
    }

    private static void commit(KafkaProducer<String, String> producer, String topic) {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(topic, "order 1"));
        producer.commitTransaction();
    }

    private static void assertMessage(String pattern, Throwable error) {
        assertTrue(Pattern.compile(pattern).matcher(error.getMessage()).find(), error.getMessage());
    }
}
