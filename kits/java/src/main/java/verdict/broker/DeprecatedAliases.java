package verdict.broker;

import java.time.Duration;
import java.util.Map;

/**
 * Deprecated aliases, kept so that existing tests continue to work. The types {@link Call} and {@link Judgement} are
 * deprecated too.
 *
 * <p>The aliases have no {@code @Deprecated} annotation because it would break builds that use
 * {@code -Xlint:all -Werror}, as the payments example does.
 */
final class DeprecatedAliases {
    private DeprecatedAliases() {}

    /** Deprecated methods of {@link VerdictBroker}. */
    abstract static class BrokerMethods {
        /** Deprecated: use {@link VerdictBroker#loseResponse(String)}. */
        public Fault loseAnswer(String api) {
            return broker().loseResponse(api);
        }

        /** Deprecated: use {@link VerdictBroker#loseResponse(RequestFilter)}. */
        public Fault loseAnswer(Call call) {
            return broker().loseResponse(call.filter);
        }

        /** Deprecated: use {@link VerdictBroker#withholdResponse}. */
        public Fault silenceAnswer(Call call) {
            return broker().withholdResponse(call.filter);
        }

        /** Deprecated: use {@link VerdictBroker#loseRequest(RequestFilter)}. */
        public Fault loseRequest(Call call) {
            return broker().loseRequest(call.filter);
        }

        /** Deprecated: use {@link VerdictBroker#delayResponse}. */
        public Fault delayAnswer(Call call, Duration delay) {
            return broker().delayResponse(call.filter, delay);
        }

        /** Deprecated: use {@link VerdictBroker#reject}. */
        public Fault refuse(Call call, String error) {
            return broker().reject(call.filter, error);
        }

        /** Deprecated: use {@link VerdictBroker#inject}. */
        public Fault order(String action, Map<String, Object> at, int nth) {
            return broker().inject(action, at, nth);
        }

        /** Deprecated: use {@link VerdictBroker#resume}. */
        public void goOn() {
            broker().resume();
        }

        /** Deprecated: use {@link VerdictBroker#check()}. */
        public Judgement judge() {
            return Judgement.of(broker().check());
        }

        /** Deprecated: use {@link VerdictBroker#check(String, String)}. */
        public Judgement judge(String inputTopic, String outputTopic) {
            return Judgement.of(broker().check(inputTopic, outputTopic));
        }

        private VerdictBroker broker() {
            return (VerdictBroker) this;
        }
    }

    /** Deprecated methods of {@link Fault}. */
    abstract static class FaultMethods {
        /** Deprecated: use {@link Fault#fired}. */
        public boolean struck() {
            return ((Fault) this).fired();
        }
    }
}
