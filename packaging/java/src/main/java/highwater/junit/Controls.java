package highwater.junit;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.joining;

import java.net.URLEncoder;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.OptionalInt;

/// The controls of a [TestBroker]. Each returns when it has taken effect, or throws a
/// [BrokerException].
public abstract sealed class Controls permits TestBroker {
    Controls() {}

    abstract Client client();

    /// Shuts down the brokers with these ids, or all. The data and the ports are kept for [#restart].
    public void stop(int... ids) {
        change("stop", ids);
    }

    /// Stops the brokers with these ids, or all, like killed processes.
    public void crash(int... ids) {
        change("crash", ids);
    }

    /// Starts the brokers with these ids, or all, each after a shutdown if it is running.
    public void restart(int... ids) {
        change("restart", ids);
    }

    /// Cuts a broker off from its cluster. Requests to it get no response until [#heal].
    public void isolate(int id) {
        change("isolate", id);
    }

    /// Lets an isolated broker join its cluster again.
    public void heal(int id) {
        change("heal", id);
    }

    /// False while all brokers are stopped or isolated.
    public boolean isRunning() {
        return (Boolean) status().get("running");
    }

    /// The id of the controller of a cluster.
    public OptionalInt controller() {
        return status().get("controller") instanceof Long id ? OptionalInt.of(id.intValue()) : OptionalInt.empty();
    }

    /// The id of the broker that leads a partition.
    public int leader(String topic, int partition) {
        return (int) Json.number(client().get("/leaders/" + escape(topic) + "/" + partition), "broker");
    }

    /// Makes a broker the leader of a partition, and its preferred leader.
    public void moveLeader(String topic, int partition, int id) {
        client().post("/leaders", Map.of("topic", topic, "partition", partition, "broker", id));
    }

    /// Compacts a topic now, including its active segments.
    public void compact(String topic) {
        client().post("/compact", Map.of("topic", topic));
    }

    /// Moves the broker's clock ahead.
    public void advanceClock(Duration step) {
        client().post("/clock/advance", Map.of("ms", step.toMillis()));
    }

    /// The sum of all clock advances.
    public Duration clockOffset() {
        return Duration.ofMillis(Json.number(status(), "clock_offset_ms"));
    }

    /// Waits until a group is stable with exactly that many members.
    public void waitUntilStable(String group, int members, Duration timeout) {
        client().waitFor("stable", Map.of("group", group, "members", members), timeout);
    }

    /// Waits until a topic has had at least that many records, and a group has committed all.
    public void waitUntilConsumed(String group, String topic, long records, Duration timeout) {
        client().waitFor("consumed", Map.of("group", group, "topic", topic, "records", records), timeout);
    }

    /// Ends the session of the member with this member id, client id or instance id.
    public void expireMember(String group, String member) {
        client().post("/members/expire", Map.of("group", group, "member", member));
    }

    /// Writes records. No fault disturbs this.
    public List<Position> produce(String topic, NewRecord... records) {
        var encoded = Arrays.stream(records).map(NewRecord::toJson).toList();
        Object written = client().post("/records", Map.of("topic", topic, "records", encoded, "encoding", "base64"));
        return Json.objects(written).stream().map(Position::fromJson).toList();
    }

    /// Waits for at least `count` committed records, and returns all by partition and offset.
    public List<StoredRecord> records(String topic, int count, Duration timeout) {
        var fields = Map.of("topic", topic, "count", count, "encoding", "base64");
        return Json.objects(client().waitFor("records", fields, timeout)).stream().map(StoredRecord::fromJson).toList();
    }

    /// Adds a fault.
    public InjectedFault inject(Fault fault) {
        return new InjectedFault(Json.number(client().post("/faults", fault.toJson()), "id"), client());
    }

    /// The JSON of each fault, with its `id` and how often it has `fired`. Numbers are `Long`s.
    public List<Map<String, Object>> faults() {
        return Json.objects(client().get("/faults"));
    }

    /// Removes all faults and ends their delays.
    public void clearFaults() {
        client().delete("/faults");
    }

    /// The JSON of the last requests, oldest first. Numbers are `Long`s. The keys of the filter are
    /// any of `api`, `client_id`, `topic` and `group`.
    public List<Map<String, Object>> requests(Map<String, String> filter) {
        var fields = filter.entrySet().stream().map(field -> escape(field.getKey()) + "=" + escape(field.getValue()));
        return Json.objects(client().get("/requests?" + fields.collect(joining("&"))));
    }

    /// Tells which records each group has skipped or got again.
    public Report report() {
        return Report.fromJson(Json.object(client().get("/report")));
    }

    private void change(String action, int... ids) {
        if (ids.length == 0) {
            client().post("/" + action, Map.of());
        }
        for (int id : ids) {
            client().post("/brokers/" + id + "/" + action, Map.of());
        }
    }

    private Map<String, Object> status() {
        return Json.object(client().get("/status"));
    }

    private static String escape(String text) {
        return URLEncoder.encode(text, UTF_8);
    }
}
