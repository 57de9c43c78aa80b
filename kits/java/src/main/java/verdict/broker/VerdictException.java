package verdict.broker;

/** The broker rejected a control request or is unreachable. */
public final class VerdictException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    VerdictException(String message) {
        super(message);
    }

    VerdictException(String message, Throwable cause) {
        super(message, cause);
    }
}
