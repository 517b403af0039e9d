package highwater.junit;

import java.util.Map;

/// Where [Controls#produce] has written a record.
public record Position(int partition, long offset) {
    static Position fromJson(Map<String, Object> json) {
        return new Position((int) Json.number(json, "partition"), Json.number(json, "offset"));
    }
}
