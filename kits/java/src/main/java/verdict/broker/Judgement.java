package verdict.broker;

import java.util.List;

/** Deprecated: use {@link CheckResult}. */
public record Judgement(boolean holds, String summary, List<Violation> violations) {
    /** Deprecated: use {@link CheckResult.Violation}. */
    public record Violation(String oracle, String what) {}

    static Judgement of(CheckResult result) {
        List<Violation> violations = result.violations().stream()
                .map(violation -> new Violation(violation.oracle(), violation.what()))
                .toList();
        return new Judgement(result.holds(), result.summary(), violations);
    }
}
