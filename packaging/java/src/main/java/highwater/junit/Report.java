package highwater.junit;

import java.util.List;
import java.util.Map;

/// Tells which acknowledged records each group has skipped or got again. The maps are the JSON of
/// the control API, and their numbers are `Long`s.
///
/// @param lost the number of records that groups have skipped, or committed without getting them
/// @param strictFailure why a strict test fails, or null
/// @param text the printed form
/// @param groups the counts of each group and topic
/// @param findings what else can lose or repeat records
/// @param chaos the seed and the faults of chaos, or null
public record Report(
        long lost,
        String strictFailure,
        String text,
        List<Map<String, Object>> groups,
        List<Map<String, Object>> findings,
        Map<String, Object> chaos) {
    static Report fromJson(Map<String, Object> json) {
        return new Report(
                Json.number(json, "lost"),
                (String) json.get("strict_failure"),
                (String) json.get("text"),
                Json.objects(json.get("groups")),
                Json.objects(json.get("findings")),
                Json.object(json.get("chaos")));
    }
}
