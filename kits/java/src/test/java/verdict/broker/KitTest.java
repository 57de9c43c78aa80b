package verdict.broker;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.platform.engine.discovery.DiscoverySelectors.selectClass;

import java.time.Duration;
import java.util.Map;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.platform.testkit.engine.EngineTestKit;
import org.junit.platform.testkit.engine.Event;

/** The kit's broker lifecycle, error messages and failure reports. */
@ExtendWith(VerdictExtension.class)
class KitTest {
    @Test
    void awaitTimesOutWhenFaultDoesNotFire(VerdictBroker broker) {
        Fault fault = broker.loseResponse(RequestFilter.of("EndTxn").client("unused \"client\"")).optional();
        AssertionError error = assertThrows(AssertionError.class, () -> fault.await(Duration.ofMillis(100)));
        assertTrue(error.getMessage().contains("did not fire"), error.getMessage());
        assertFalse(fault.fired());
    }

    @Test
    void faultThatNeverFiredFailsItsTest(VerdictBroker broker) {
        broker.loseResponse("EndTxn");
        assertThrows(AssertionError.class, broker::checkFaults);
        broker.strictFaults().loseResponse("EndTxn").optional();
        assertDoesNotThrow(broker::checkFaults);
        EngineTestKit.engine("junit-jupiter")
                .selectors(selectClass(MisspelledExample.class))
                .execute()
                .testEvents()
                .assertStatistics(statistics -> statistics.failed(1));
    }

    @ExtendWith(VerdictExtension.class)
    static class MisspelledExample {
        @Test
        void passesWithoutItsFault(VerdictBroker broker) {
            broker.loseResponse(RequestFilter.of("EndTxn").client("paymnets"));
        }
    }

    @Test
    void eachMethodInjectsItsFault(VerdictBroker broker) {
        RequestFilter filter = RequestFilter.of("EndTxn");
        Map<String, Fault> faults = Map.of(
                "lose-request", broker.loseRequest(filter),
                "lose-response", broker.loseResponse(filter),
                "hang-response", broker.withholdResponse(filter),
                "delay-response 2000", broker.delayResponse(filter, Duration.ofSeconds(2)),
                "reject NOT_COORDINATOR", broker.reject(filter, "NOT_COORDINATOR"),
                "block", broker.holdAt("txn.prepare.persisted"));
        faults.forEach((action, fault) ->
                assertTrue(fault.optional().toString().contains(Json.write(action)), fault.toString()));
        assertTrue(broker.inject("advance-clock 1", Map.of(), 1).fired());
    }

    @Test
    void faultWithUnknownApiIsRejected(VerdictBroker broker) {
        VerdictException error = assertThrows(VerdictException.class, () -> broker.loseResponse("EndTransaction"));
        assertTrue(error.getMessage().contains("EndTransaction"), error.getMessage());
    }

    @Test
    void startupErrorNamesInvalidProperty() {
        Map<String, String> settings = Map.of("num.partitions", "many");
        VerdictException error = assertThrows(VerdictException.class, () -> VerdictBroker.start(settings));
        assertTrue(error.getMessage().contains("num.partitions"), error.getMessage());
    }

    @Test
    void failureReportIncludesRecentEvents() {
        Event failed = EngineTestKit.engine("junit-jupiter")
                .selectors(selectClass(FailingExample.class))
                .execute()
                .testEvents()
                .failed()
                .stream()
                .findFirst()
                .orElseThrow();
        Throwable failure = failed.getRequiredPayload(org.junit.platform.engine.TestExecutionResult.class)
                .getThrowable()
                .orElseThrow();
        assertEquals("on purpose", failure.getMessage());
        String report = failure.getSuppressed()[0].toString();
        assertTrue(report.contains("CreateTopics"), report);
    }

    /** Only the test above runs this class, because Surefire skips static nested classes. */
    @ExtendWith(VerdictExtension.class)
    static class FailingExample {
        @Test
        void fails(VerdictBroker broker) throws Exception {
            Clients.create(broker, "receipts");
            throw new IllegalStateException("on purpose");
        }
    }

    @Nested
    class ClassLevelBroker {
        private static VerdictBroker shared;

        @BeforeAll
        static void start(VerdictBroker broker) {
            shared = broker;
        }

        @Test
        void isSharedWithTests(VerdictBroker broker) {
            assertSame(shared, broker);
        }

        @Test
        void staysRunningAcrossTests(VerdictBroker broker) {
            assertDoesNotThrow(broker::events);
        }
    }

    @Test
    void eachBrokerHasItsOwnAddress(VerdictBroker broker) {
        try (VerdictBroker other = VerdictBroker.start()) {
            assertNotEquals(other.bootstrapServers(), broker.bootstrapServers());
        }
    }
}
