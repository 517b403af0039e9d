package highwater.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.math.BigInteger;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

class JsonTest {
    @Test
    void escapesAndLargeNumbersAreRead() {
        String text = """
                [ {"a\\u00e9" : "\\"\\\\\\/\\b\\f\\n\\r\\t"}, [], null, true, -1, 18446744073709551615 ]""";
        var largest = new BigInteger("18446744073709551615");
        var expected = Arrays.asList(Map.of("aé", "\"\\/\b\f\n\r\t"), List.of(), null, true, -1L, largest);
        assertEquals(expected, Json.parse(text));
    }

    @Test
    void truncatedOrOtherTextIsRefused() {
        for (String text : List.of("", "<html>", "{\"a\":", "[1 2]", "\"a", "\"\\u00")) {
            assertThrows(IllegalArgumentException.class, () -> Json.parse(text), text);
        }
    }
}
