package verdict.broker;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** Minimal JSON support for the control API. A JSON library could conflict with the version in the user's project. */
final class Json {
    private final String text;
    private int pos;

    private Json(String text) {
        this.text = text;
    }

    /** Parses JSON into maps, lists, strings, longs, doubles, booleans and null. */
    static Object read(String text) {
        Json json = new Json(text);
        try {
            Object value = json.value();
            if (json.peek() == 0) {
                return value;
            }
        } catch (IndexOutOfBoundsException | NumberFormatException error) {
            throw new VerdictException("invalid JSON: " + text, error);
        }
        throw new VerdictException("invalid JSON: " + text);
    }

    @SuppressWarnings("unchecked") // JSON object keys are always strings, and the values remain Objects.
    static Map<String, Object> object(Object value) {
        return (Map<String, Object>) value;
    }

    static List<?> array(Object value) {
        return (List<?>) value;
    }

    static String write(Object value) {
        StringBuilder out = new StringBuilder();
        write(value, out);
        return out.toString();
    }

    private static void write(Object value, StringBuilder out) {
        if (value instanceof Map<?, ?> map) {
            String separator = "{";
            for (Map.Entry<?, ?> entry : map.entrySet()) {
                out.append(separator);
                write(entry.getKey(), out);
                write(entry.getValue(), out.append(':'));
                separator = ",";
            }
            out.append(map.isEmpty() ? "{}" : "}");
        } else if (value instanceof List<?> list) {
            String separator = "[";
            for (Object element : list) {
                write(element, out.append(separator));
                separator = ",";
            }
            out.append(list.isEmpty() ? "[]" : "]");
        } else if (value instanceof String string) {
            out.append('"');
            for (char ch : string.toCharArray()) {
                if (ch < ' ' || ch == '"' || ch == '\\') {
                    out.append(String.format("\\u%04x", (int) ch));
                } else {
                    out.append(ch);
                }
            }
            out.append('"');
        } else {
            out.append(value);
        }
    }

    private Object value() {
        char first = peek();
        return switch (first) {
            case '{' -> object();
            case '[' -> array();
            case '"' -> string();
            default -> literal();
        };
    }

    private Map<String, Object> object() {
        Map<String, Object> members = new LinkedHashMap<>();
        for (pos++; peek() != '}'; skip(',')) {
            String name = string();
            skip(':');
            members.put(name, value());
        }
        pos++;
        return members;
    }

    private List<Object> array() {
        List<Object> elements = new ArrayList<>();
        for (pos++; peek() != ']'; skip(',')) {
            elements.add(value());
        }
        pos++;
        return elements;
    }

    private String string() {
        StringBuilder out = new StringBuilder();
        for (pos++; text.charAt(pos) != '"'; pos++) {
            out.append(text.charAt(pos) == '\\' ? escaped(text.charAt(++pos)) : text.charAt(pos));
        }
        pos++;
        return out.toString();
    }

    private char escaped(char ch) {
        return switch (ch) {
            case 'n' -> '\n';
            case 't' -> '\t';
            case 'r' -> '\r';
            case 'b' -> '\b';
            case 'f' -> '\f';
            case 'u' -> (char) Integer.parseInt(text.substring(pos + 1, pos += 4), 16);
            default -> ch;
        };
    }

    private Object literal() {
        int start = pos;
        while (pos < text.length() && ",]} \t\r\n".indexOf(text.charAt(pos)) < 0) {
            pos++;
        }
        String literal = text.substring(start, pos);
        return switch (literal) {
            case "null" -> null;
            case "true" -> true;
            case "false" -> false;
            default -> literal.matches("-?\\d+") ? (Object) Long.valueOf(literal) : Double.valueOf(literal);
        };
    }

    /** Skips whitespace and returns the next character without consuming it, or 0 at the end of the input. */
    private char peek() {
        while (pos < text.length() && " \t\r\n".indexOf(text.charAt(pos)) >= 0) {
            pos++;
        }
        return pos < text.length() ? text.charAt(pos) : 0;
    }

    private void skip(char delimiter) {
        if (peek() == delimiter) {
            pos++;
            peek();
        }
    }
}
