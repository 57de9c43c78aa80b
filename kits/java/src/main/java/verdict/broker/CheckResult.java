package verdict.broker;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/**
 * The result of checking a broker's history.
 *
 * @param holds whether all exactly-once guarantees hold
 * @param summary a summary of the history that was checked
 * @param violations the violated guarantees
 */
public record CheckResult(boolean holds, String summary, List<Violation> violations) {
    /**
     * A violated guarantee.
     *
     * @param oracle the name of the check that failed
     * @param what a description of the violation
     */
    public record Violation(String oracle, String what) {}

    static CheckResult of(Map<String, Object> response) {
        List<Violation> violations = new ArrayList<>();
        for (Object item : Json.array(response.get("violations"))) {
            Map<String, Object> violation = Json.object(item);
            violations.add(new Violation((String) violation.get("oracle"), (String) violation.get("what")));
        }
        return new CheckResult(
                (Boolean) response.get("holds"), (String) response.get("summary"), List.copyOf(violations));
    }
}
