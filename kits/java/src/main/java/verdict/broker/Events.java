package verdict.broker;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;

/** Fetches and formats broker events. */
final class Events {
    private static final Set<String> COMMON_FIELDS = Set.of("number", "at_us", "broker", "event", "client", "api");

    private Events() {}

    /** Returns the {@code last} most recent events, oldest first. */
    static List<Map<String, Object>> read(Control control, int last) {
        List<Map<String, Object>> events = new ArrayList<>();
        Json.array(control.get("/events?last=" + last, Duration.ZERO)).forEach(event -> events.add(Json.object(event)));
        return events;
    }

    /** Formats the events, one per line. The events of a cluster have a column for the broker. */
    static String table(List<Map<String, Object>> events) {
        String noBroker = events.stream().anyMatch(event -> event.containsKey("broker")) ? "   " : "";
        StringBuilder out = new StringBuilder();
        for (Map<String, Object> event : events) {
            double atS = ((Number) event.get("at_us")).doubleValue() / 1e6;
            Object client = event.getOrDefault("client", "");
            Object api = event.getOrDefault("api", "");
            String broker = event.containsKey("broker") ? "b" + event.get("broker") + " " : noBroker;
            Object kind = event.get("event");
            out.append(String.format(Locale.ROOT, "%12.6f %s%-9s %-20s %-20s", atS, broker, kind, client, api));
            event.forEach((name, value) -> out.append(COMMON_FIELDS.contains(name) ? "" : " " + name + "=" + value));
            out.append('\n');
        }
        return out.toString();
    }
}
