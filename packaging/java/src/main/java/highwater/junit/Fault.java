package highwater.junit;

import java.time.Duration;
import java.util.HashMap;
import java.util.Map;

/// Disturbs the next requests that match all of its filters, by default one. It is immutable.
public final class Fault {
    private final Map<String, Object> fields;

    private Fault(Map<String, Object> fields) {
        this.fields = fields;
    }

    /// Responds with the Kafka error code of this name, such as `NOT_LEADER_OR_FOLLOWER`.
    public static Fault error(String name) {
        return new Fault(Map.of("error", name));
    }

    /// Responds with the Kafka error code of this number.
    public static Fault error(int code) {
        return new Fault(Map.of("error", code));
    }

    /// Holds the request, and later ones on its connection.
    public static Fault delay(Duration duration) {
        return new Fault(Map.of("delay_ms", duration.toMillis()));
    }

    /// Holds the request until the fault is removed.
    public static Fault hold() {
        return new Fault(Map.of("hold", true));
    }

    /// Serves the request, and tells the client to pause.
    public static Fault throttle(Duration duration) {
        return new Fault(Map.of("throttle_ms", duration.toMillis()));
    }

    /// Closes the connection without a response.
    public static Fault disconnect() {
        return new Fault(Map.of("disconnect", true));
    }

    /// Ends the session of the request's sender.
    public static Fault expireMember() {
        return new Fault(Map.of("expire_member", true));
    }

    /// Moves the request's coordinator, or else its first partition.
    public static Fault moveLeader() {
        return new Fault(Map.of("move_leader", true));
    }

    /// Only counts the requests, by default all.
    public static Fault count() {
        return new Fault(Map.of("count", true));
    }

    /// Matches only the API with this name, such as `Produce`.
    public Fault api(String name) {
        return with("api", name);
    }

    /// Matches only requests that name this topic.
    public Fault topic(String name) {
        return with("topic", name);
    }

    /// Matches only requests that name this partition of the topic.
    public Fault partition(int index) {
        return with("partition", index);
    }

    /// Matches only requests that name this group.
    public Fault group(String id) {
        return with("group", id);
    }

    /// Matches only requests that name this `transactional.id`.
    public Fault transactionalId(String id) {
        return with("transactional_id", id);
    }

    /// Matches only requests with this `client.id`.
    public Fault clientId(String id) {
        return with("client_id", id);
    }

    /// Matches only requests to this broker.
    public Fault broker(int id) {
        return with("broker", id);
    }

    /// Lets this many matching requests pass first.
    public Fault after(long count) {
        return with("after", count);
    }

    /// Disturbs this many requests.
    public Fault times(long count) {
        return with("times", count);
    }

    /// Disturbs every matching request until the fault is removed.
    public Fault always() {
        return with("times", "always");
    }

    /// Lets the request take effect first.
    public Fault afterEffect() {
        return with("after_effect", true);
    }

    Map<String, Object> toJson() {
        return fields;
    }

    private Fault with(String key, Object value) {
        var changed = new HashMap<>(fields);
        changed.put(key, value);
        return new Fault(changed);
    }
}
