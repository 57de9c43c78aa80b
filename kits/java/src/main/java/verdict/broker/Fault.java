package verdict.broker;

import java.time.Duration;
import java.util.Map;
import java.util.Optional;

/** An injected fault. It fires once, when its trigger matches. */
public final class Fault {
    private static final int REPORTED_EVENTS = 20;

    private final Control control;
    private final String path;
    private final Map<String, Object> spec;
    private volatile boolean optional;

    Fault(Control control, Object number, Map<String, Object> spec) {
        this.control = control;
        this.path = "/faults/" + number;
        this.spec = spec;
    }

    /** Returns whether the fault has fired. */
    public boolean fired() {
        return status(Duration.ZERO).fired();
    }

    /** Blocks until the fault fires. Fails the test after ten seconds. */
    public void await() {
        await(Duration.ofSeconds(10));
    }

    /** Blocks until the fault fires. After the timeout, fails the test with the broker's recent events. */
    public void await(Duration timeout) {
        Status status = status(timeout);
        if (!status.fired()) {
            String recent = Events.table(Events.read(control, REPORTED_EVENTS));
            throw new AssertionError(this + " did not fire" + status.detail() + ". Recent broker events:\n" + recent);
        }
    }

    /** Removes the fault so that it no longer fires. */
    public void remove() {
        control.request("DELETE", path, null, Duration.ZERO);
        optional = true;
    }

    /** Allows the test to end although the fault has not fired. Returns the fault. */
    public Fault optional() {
        optional = true;
        return this;
    }

    /** Returns what is wrong with a fault that must have fired. */
    Optional<String> problem() {
        if (optional) {
            return Optional.empty();
        }
        try {
            Status status = status(Duration.ZERO);
            return status.fired() ? Optional.empty() : Optional.of(this + " never fired" + status.detail());
        } catch (VerdictException error) {
            // The broker rejects the request if the fault was removed through the control API.
            return Optional.ofNullable(error.getCause())
                    .map(cause -> this + " cannot be checked, because the broker does not respond");
        }
    }

    @Override
    public String toString() {
        return "fault " + Json.write(spec);
    }

    /** Returns the status when the fault has fired or the timeout has expired. */
    private Status status(Duration timeout) {
        Map<String, Object> status = Json.object(control.get(path + "?wait_ms=" + timeout.toMillis(), timeout));
        return new Status(status.get("fired").equals(true), (String) status.get("reason"));
    }

    /** {@code reason} is null unless the fault could not be applied at its trigger. */
    private record Status(boolean fired, String reason) {
        String detail() {
            return reason == null ? "" : ": " + reason;
        }
    }
}
