package payments;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import verdict.broker.CheckResult.Violation;
import verdict.broker.RequestFilter;
import verdict.broker.VerdictBroker;
import verdict.broker.VerdictExtension;

@ExtendWith(VerdictExtension.class)
@Timeout(60)
class PaymentsTest {
    @Test
    void brokenServiceChargesTwiceWhenCommitTimesOut(VerdictBroker broker) throws Exception {
        List<String> violations = runAndCheck(broker, true);
        assertEquals(1, violations.size(), violations.toString());
        assertTrue(violations.get(0).contains("order-2"), violations.get(0));
    }

    @Test
    void fixedServiceChargesOnceWhenCommitTimesOut(VerdictBroker broker) throws Exception {
        assertEquals(List.of(), runAndCheck(broker, false));
    }

    private static List<String> runAndCheck(VerdictBroker broker, boolean broken) throws Exception {
        broker.withholdResponse(RequestFilter.of("EndTxn").client("payments").nth(3));
        long end = Shop.placeOrders(broker.bootstrapServers());
        new Service(broker.bootstrapServers(), broken).run(end);
        return broker.check("orders", "receipts").violations().stream().map(Violation::what).toList();
    }
}
