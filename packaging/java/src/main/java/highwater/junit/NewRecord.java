package highwater.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/// A record for [Controls#produce]. Text is written as UTF-8, and bytes may be null.
public final class NewRecord {
    private final List<Map<String, Object>> headers = new ArrayList<>();
    private final Map<String, Object> fields = new HashMap<>(Map.of("headers", headers));

    private NewRecord() {}

    /// A record with this value and no key.
    public static NewRecord of(String value) {
        return of(value.getBytes(UTF_8));
    }

    /// A record with this value and no key.
    public static NewRecord of(byte[] value) {
        return new NewRecord().set("value", value);
    }

    /// Sets the key.
    public NewRecord key(String key) {
        return key(key.getBytes(UTF_8));
    }

    /// Sets the key.
    public NewRecord key(byte[] key) {
        return set("key", key);
    }

    /// Adds a header.
    public NewRecord header(String name, byte[] value) {
        headers.add(value == null ? Map.of("name", name) : Map.of("name", name, "value", value));
        return this;
    }

    /// The default is where Java's client puts the key, and 0 without a key.
    public NewRecord partition(int index) {
        return set("partition", index);
    }

    /// The default is the broker's time.
    public NewRecord timestamp(long epochMillis) {
        return set("timestamp", epochMillis);
    }

    Map<String, Object> toJson() {
        return fields;
    }

    private NewRecord set(String name, Object value) {
        fields.put(name, value);
        return this;
    }
}
