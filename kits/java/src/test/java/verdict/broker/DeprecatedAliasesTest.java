package verdict.broker;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

/** Backward compatibility of the deprecated names. */
@ExtendWith(VerdictExtension.class)
class DeprecatedAliasesTest {
    @Test
    void deprecatedNamesStillWork(VerdictBroker broker) {
        Call call = Call.of("TxnOffsetCommit").client("a").transactionalId("b").group("c").nth(2);
        RequestFilter filter = RequestFilter.of("TxnOffsetCommit").client("a").transactionalId("b").group("c").nth(2);
        Duration delay = Duration.ofSeconds(1);
        assertEquivalent(broker.loseResponse("EndTxn"), broker.loseAnswer("EndTxn"));
        assertEquivalent(broker.loseResponse(filter), broker.loseAnswer(call));
        assertEquivalent(broker.withholdResponse(filter), broker.silenceAnswer(call));
        assertEquivalent(broker.loseRequest(filter), broker.loseRequest(call));
        assertEquivalent(broker.delayResponse(filter, delay), broker.delayAnswer(call, delay));
        assertEquivalent(broker.reject(filter, "NOT_COORDINATOR"), broker.refuse(call, "NOT_COORDINATOR"));

        assertTrue(broker.order("advance 1", Map.of(), 1).struck());
        broker.goOn();
        Judgement judgement = broker.judge();
        assertFalse(judgement.holds());
        for (String topic : List.of("orders", "receipts")) {
            broker.createTopic(topic);
            broker.produce(topic, List.of(TopicRecord.of("order-1", "10")));
        }
        List<Judgement.Violation> violations = broker.judge("orders", "receipts").violations();
        assertEquals(List.of(), violations);
    }

    private static void assertEquivalent(Fault expected, Fault actual) {
        assertEquals(expected.toString(), actual.toString());
        assertFalse(actual.struck());
    }
}
