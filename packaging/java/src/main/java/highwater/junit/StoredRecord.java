package highwater.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.List;
import java.util.Map;

/// A record that [Controls#records] has read. Its key and its value may be null.
public record StoredRecord(int partition, long offset, long timestamp, byte[] key, byte[] value, List<Header> headers) {
    /// Its value may be null.
    public record Header(String name, byte[] value) {}

    /// The key as UTF-8, or null.
    public String keyText() {
        return key == null ? null : new String(key, UTF_8);
    }

    /// The value as UTF-8, or null.
    public String valueText() {
        return value == null ? null : new String(value, UTF_8);
    }

    static StoredRecord fromJson(Map<String, Object> json) {
        List<Header> headers = Json.objects(json.get("headers")).stream()
                .map(header -> new Header((String) header.get("name"), Json.bytes(header, "value")))
                .toList();
        return new StoredRecord(
                (int) Json.number(json, "partition"),
                Json.number(json, "offset"),
                Json.number(json, "timestamp"),
                Json.bytes(json, "key"),
                Json.bytes(json, "value"),
                headers);
    }
}
