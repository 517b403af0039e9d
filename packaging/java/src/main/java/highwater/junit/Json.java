package highwater.junit;

import static java.util.stream.Collectors.joining;

import java.math.BigInteger;
import java.util.ArrayList;
import java.util.Base64;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/// The JSON of the control API, whose numbers are all integers. A library would put its version on
/// the class path of every user's tests.
final class Json {
    private static final Pattern LITERAL = Pattern.compile("null|true|false|-?\\d+");

    private final String text;
    private int position;

    private Json(String text) {
        this.text = text;
    }

    /// Bytes become base64.
    static String write(Object value) {
        return switch (value) {
            case null -> "null";
            case String string -> quote(string);
            case byte[] bytes -> quote(Base64.getEncoder().encodeToString(bytes));
            case List<?> list -> list.stream().map(Json::write).collect(joining(",", "[", "]"));
            case Map<?, ?> map -> map.entrySet().stream()
                    .map(field -> write(field.getKey()) + ":" + write(field.getValue()))
                    .collect(joining(",", "{", "}"));
            default -> value.toString();
        };
    }

    /// A number becomes a `Long` if it fits. Invalid text is an `IllegalArgumentException`.
    static Object parse(String text) {
        return new Json(text).readValue();
    }

    @SuppressWarnings("unchecked")
    static Map<String, Object> object(Object value) {
        return (Map<String, Object>) value;
    }

    static List<Map<String, Object>> objects(Object value) {
        return ((List<?>) value).stream().map(Json::object).toList();
    }

    static long number(Object object, String key) {
        return (Long) object(object).get(key);
    }

    static byte[] bytes(Object object, String key) {
        return object(object).get(key) instanceof String base64 ? Base64.getDecoder().decode(base64) : null;
    }

    private static String quote(String string) {
        var quoted = new StringBuilder("\"");
        for (char unit : string.toCharArray()) {
            if (unit < ' ' || unit == '"' || unit == '\\') {
                quoted.append("\\u%04x".formatted((int) unit));
            } else {
                quoted.append(unit);
            }
        }
        return quoted.append('"').toString();
    }

    private Object readValue() {
        if (accept('{')) {
            Map<String, Object> object = new LinkedHashMap<>();
            readElements('}', () -> {
                String key = readString();
                expect(':');
                object.put(key, readValue());
            });
            return object;
        }
        if (accept('[')) {
            List<Object> list = new ArrayList<>();
            readElements(']', () -> list.add(readValue()));
            return list;
        }
        return text.startsWith("\"", position) ? readString() : readLiteral();
    }

    private void readElements(char end, Runnable readElement) {
        if (accept(end)) {
            return;
        }
        do {
            readElement.run();
        } while (accept(','));
        expect(end);
    }

    private Object readLiteral() {
        Matcher literal = LITERAL.matcher(text).region(position, text.length());
        if (!literal.lookingAt()) {
            throw invalid();
        }
        position = literal.end();
        return switch (literal.group()) {
            case "null" -> null;
            case "true" -> true;
            case "false" -> false;
            case String digits -> {
                var number = new BigInteger(digits);
                yield number.bitLength() < Long.SIZE ? Long.valueOf(digits) : number;
            }
        };
    }

    private String readString() {
        expect('"');
        var string = new StringBuilder();
        for (char unit = next(); unit != '"'; unit = next()) {
            string.append(unit == '\\' ? readEscape() : unit);
        }
        return string.toString();
    }

    private char readEscape() {
        char letter = next();
        return switch (letter) {
            case 'b' -> '\b';
            case 'f' -> '\f';
            case 'n' -> '\n';
            case 'r' -> '\r';
            case 't' -> '\t';
            case 'u' -> (char) Integer.parseInt(new String(new char[] {next(), next(), next(), next()}), 16);
            default -> letter;
        };
    }

    /// Skips white space, and `wanted` if it follows.
    private boolean accept(char wanted) {
        char found = next();
        while (Character.isWhitespace(found)) {
            found = next();
        }
        if (found != wanted) {
            position--;
        }
        return found == wanted;
    }

    private void expect(char wanted) {
        if (!accept(wanted)) {
            throw invalid();
        }
    }

    private char next() {
        if (position == text.length()) {
            throw invalid();
        }
        return text.charAt(position++);
    }

    private IllegalArgumentException invalid() {
        return new IllegalArgumentException("invalid JSON at position " + position);
    }
}
