package verdict.broker;

/** Deprecated: use {@link RequestFilter}. */
public final class Call {
    final RequestFilter filter;

    private Call(RequestFilter filter) {
        this.filter = filter;
    }

    /** Deprecated: use {@link RequestFilter#of}. */
    public static Call of(String api) {
        return new Call(RequestFilter.of(api));
    }

    /** Deprecated: use {@link RequestFilter#client}. */
    public Call client(String id) {
        return new Call(filter.client(id));
    }

    /** Deprecated: use {@link RequestFilter#transactionalId}. */
    public Call transactionalId(String id) {
        return new Call(filter.transactionalId(id));
    }

    /** Deprecated: use {@link RequestFilter#group}. */
    public Call group(String id) {
        return new Call(filter.group(id));
    }

    /** Deprecated: use {@link RequestFilter#nth}. */
    public Call nth(int number) {
        return new Call(filter.nth(number));
    }
}
