package verdict.broker;

import org.junit.jupiter.api.extension.AfterAllCallback;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.ExtensionConfigurationException;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ExtensionContext.Namespace;
import org.junit.jupiter.api.extension.ExtensionContext.Store;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import org.junit.jupiter.api.extension.TestExecutionExceptionHandler;
import org.junit.platform.commons.support.AnnotationSupport;

/**
 * Resolves {@link VerdictBroker} parameters in tests.
 *
 * <p>A parameter of a test or {@code @BeforeEach} method gets a broker for that test only. A parameter of the
 * constructor or of a {@code @BeforeAll} method gets a broker that all tests in the class share. Under
 * {@code verdict rehearse}, tests use the broker that the command started. If a test fails, the broker's recent events
 * appear below the stack trace. {@link VerdictCluster} sets the number of brokers.
 */
public final class VerdictExtension
        implements ParameterResolver, TestExecutionExceptionHandler, AfterEachCallback, AfterAllCallback {
    private static final Namespace NAMESPACE = Namespace.create(VerdictExtension.class);
    private static final String BROKERS_KEY = "brokers";
    private static final int REPORTED_EVENTS = 40;

    @Override
    public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
        return parameter.getParameter().getType() == VerdictBroker.class;
    }

    @Override
    public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
        int brokers = requestedBrokers(context);
        // JUnit 5 and 6 have different names for the method that does this in one call.
        VerdictBroker broker = store(context).get(VerdictBroker.class, VerdictBroker.class);
        if (broker == null) {
            broker = broker(brokers);
            store(context).put(VerdictBroker.class, broker);
            store(context).put(BROKERS_KEY, brokers);
        }
        int started = store(context).get(BROKERS_KEY, Integer.class);
        if (started != brokers) {
            throw new ExtensionConfigurationException("@VerdictCluster(brokers = " + brokers + ") conflicts with the "
                    + "VerdictBroker that the class shares, which has " + started + ". Annotate that class instead.");
        }
        return broker;
    }

    @Override
    public void handleTestExecutionException(ExtensionContext context, Throwable failure) throws Throwable {
        VerdictBroker broker = store(context).get(VerdictBroker.class, VerdictBroker.class);
        if (broker != null) {
            // The failure explains the faults that did not fire.
            broker.takeFaults();
            failure.addSuppressed(new RecentEventsReport(recentEvents(broker)));
        }
        throw failure;
    }

    @Override
    public void afterEach(ExtensionContext context) {
        closeBroker(context);
    }

    @Override
    public void afterAll(ExtensionContext context) {
        closeBroker(context);
    }

    /** A store inherits its parents' values but removes only its own, so a class-level broker outlives each test. */
    private static void closeBroker(ExtensionContext context) {
        VerdictBroker broker = store(context).remove(VerdictBroker.class, VerdictBroker.class);
        if (broker != null) {
            broker.close();
        }
    }

    private static Store store(ExtensionContext context) {
        return context.getStore(NAMESPACE);
    }

    /** Returns the number of brokers in the innermost {@link VerdictCluster} annotation, or 1. */
    private static int requestedBrokers(ExtensionContext context) {
        return context.getElement()
                .flatMap(element -> AnnotationSupport.findAnnotation(element, VerdictCluster.class))
                .map(VerdictCluster::brokers)
                .or(() -> context.getParent().map(VerdictExtension::requestedBrokers))
                .orElse(1);
    }

    private static VerdictBroker broker(int brokers) {
        String controlUrl = System.getenv("VERDICT_CONTROL");
        return controlUrl == null ? VerdictBroker.startCluster(brokers) : VerdictBroker.at(controlUrl);
    }

    private static String recentEvents(VerdictBroker broker) {
        try {
            return "\n" + broker.lastEvents(REPORTED_EVENTS);
        } catch (VerdictException error) {
            // An unreachable broker must not hide the test's own failure.
            return error + "\n" + broker.log();
        }
    }

    /** Never thrown. It is attached as a suppressed exception to add text to the failure report. */
    private static final class RecentEventsReport extends Exception {
        private static final long serialVersionUID = 1L;

        RecentEventsReport(String events) {
            super(events, null, false, false);
        }

        @Override
        public String toString() {
            return "recent Verdict events:" + getMessage();
        }
    }
}
