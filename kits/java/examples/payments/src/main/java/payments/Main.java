package payments;

/**
 * A payment service: reads {@code orders}, writes a receipt for each order, and exits when all are charged.
 *
 * <p>{@code KAFKA_BOOTSTRAP_SERVERS} sets the broker address. {@code PAYMENTS=broken} has a bug that
 * {@code PAYMENTS=fixed} corrects.
 */
public final class Main {
    private Main() {}

    public static void main(String[] arguments) throws Exception {
        String bootstrapServers = System.getenv("KAFKA_BOOTSTRAP_SERVERS");
        boolean broken = !"fixed".equals(System.getenv("PAYMENTS"));
        long end = Shop.placeOrders(bootstrapServers);
        new Service(bootstrapServers, broken).run(end);
    }
}
