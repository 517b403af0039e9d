package highwater.junit;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonParseException;
import com.google.gson.JsonPrimitive;
import com.google.gson.JsonSerializer;
import com.google.gson.Strictness;
import com.google.gson.stream.JsonReader;
import java.io.IOException;
import java.math.BigInteger;
import java.util.Base64;
import java.util.List;
import java.util.Map;

/// The JSON of the control API, whose numbers are all integers.
final class Json {
    private static final JsonSerializer<byte[]> BASE64 =
            (bytes, _, _) -> new JsonPrimitive(Base64.getEncoder().encodeToString(bytes));

    private static final Gson GSON = new GsonBuilder()
            .serializeNulls()
            .setStrictness(Strictness.STRICT)
            .setObjectToNumberStrategy(Json::integer)
            .registerTypeAdapter(byte[].class, BASE64)
            .create();

    private Json() {}

    /// Bytes become base64.
    static String write(Object value) {
        return GSON.toJson(value);
    }

    /// A number becomes a `Long` if it fits. Invalid text is an `IllegalArgumentException`.
    static Object parse(String text) {
        try {
            return GSON.fromJson(text, Object.class);
        } catch (JsonParseException error) {
            throw new IllegalArgumentException(error);
        }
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

    private static Number integer(JsonReader reader) throws IOException {
        var number = new BigInteger(reader.nextString());
        return number.bitLength() < Long.SIZE ? Long.valueOf(number.longValue()) : number;
    }
}
