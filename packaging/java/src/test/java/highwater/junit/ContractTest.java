package highwater.junit;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.DynamicTest.dynamicTest;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.junit.jupiter.api.DynamicTest;
import org.junit.jupiter.api.TestFactory;

/// Plays the scenarios of packaging/contract, whose README describes the steps.
class ContractTest {
    private final List<AutoCloseable> resources = new ArrayList<>();
    private TestBroker broker;
    private InjectedFault injected;

    private record Fields(Map<String, Object> map) {
        String text(String key) {
            return (String) map.get(key);
        }

        String[] texts(String key) {
            return ((List<?>) map.get(key)).toArray(String[]::new);
        }

        int number(String key) {
            return (int) Json.number(map, key);
        }

        Duration duration(String key) {
            return Duration.ofMillis(number(key));
        }

        Fields fields(String key) {
            return new Fields(Json.object(map.get(key)));
        }

        int[] ids() {
            return map.containsKey("broker") ? new int[] {number("broker")} : new int[0];
        }
    }

    @TestFactory
    Stream<DynamicTest> scenarios() throws IOException {
        var scenarios = Json.object(Json.parse(Files.readString(Path.of("../contract/scenarios.json"))));
        return scenarios.keySet().stream()
                .map(name -> dynamicTest(name, () -> new ContractTest().play(Json.objects(scenarios.get(name)))));
    }

    private void play(List<Map<String, Object>> steps) throws Exception {
        try {
            for (var step : steps) {
                if (step.get("fails") instanceof String part) {
                    String message = assertThrows(BrokerException.class, () -> call(new Fields(step))).getMessage();
                    assertTrue(message.contains(part), message);
                } else if (step.containsKey("returns")) {
                    assertMatches(step.get("returns"), query(new Fields(step)), step.toString());
                } else {
                    call(new Fields(step));
                }
            }
        } finally {
            for (AutoCloseable resource : resources.reversed()) {
                resource.close();
            }
        }
    }

    private void call(Fields step) throws Exception {
        switch (step.text("call")) {
            case "start" -> use(builder(step.fields("options")).build().start());
            case "attach" -> use(TestBroker.builder().attach(broker.controlUrl(), broker.bootstrapServers()));
            case "run" -> assertEquals(0, spawn(broker, List.of(step.texts("command"))).waitFor());
            case "spawn" -> resources.add(spawn(broker, List.of(step.texts("command")))::destroyForcibly);
            case "stop" -> broker.stop(step.ids());
            case "crash" -> broker.crash(step.ids());
            case "restart" -> broker.restart(step.ids());
            case "isolate" -> broker.isolate(step.number("broker"));
            case "heal" -> broker.heal(step.number("broker"));
            case "move_leader" -> broker.moveLeader(step.text("topic"), step.number("partition"), step.number("broker"));
            case "compact" -> broker.compact(step.text("topic"));
            case "advance_clock" -> broker.advanceClock(step.duration("ms"));
            case "wait_until_stable" ->
                broker.waitUntilStable(step.text("group"), step.number("members"), step.duration("timeout_ms"));
            case "wait_until_consumed" -> broker.waitUntilConsumed(
                    step.text("group"), step.text("topic"), step.number("records"), step.duration("timeout_ms"));
            case "expire_member" -> broker.expireMember(step.text("group"), step.text("member"));
            case "inject" -> injected = broker.inject(fault(step.fields("fault")));
            case "wait_until_fired" -> injected.waitUntilFired(step.number("times"), step.duration("timeout_ms"));
            case "remove" -> injected.remove();
            case "clear_faults" -> broker.clearFaults();
            default -> query(step);
        }
    }

    private Object query(Fields step) {
        return switch (step.text("call")) {
            case "client_settings" -> broker.clientSettings();
            case "consumer_settings" -> broker.consumerSettings();
            case "is_running" -> broker.isRunning();
            case "controller" -> broker.controller().orElseThrow();
            case "leader" -> broker.leader(step.text("topic"), step.number("partition"));
            case "clock_offset" -> broker.clockOffset().toMillis();
            case "produce" -> broker.produce(
                    step.text("topic"),
                    Json.objects(step.map().get("batch")).stream().map(ContractTest::record).toArray(NewRecord[]::new));
            case "records" -> broker.records(step.text("topic"), step.number("count"), step.duration("timeout_ms"));
            case "fired" -> injected.fired();
            case "faults" -> broker.faults();
            case "requests" -> {
                Map<String, String> filter = new HashMap<>();
                step.fields("filter").map().forEach((key, value) -> filter.put(key, (String) value));
                yield broker.requests(filter);
            }
            case "report" -> broker.report();
            default -> throw new AssertionError(step);
        };
    }

    private void use(TestBroker started) {
        broker = started;
        resources.add(started);
    }

    /// Starts a command of the binary as a Kafka client.
    static Process spawn(TestBroker broker, List<String> arguments) throws IOException {
        var command = new ArrayList<>(arguments);
        command.addFirst(DevProcess.binary());
        command.add("--broker=" + broker.bootstrapServers());
        return new ProcessBuilder(command).start();
    }

    private static Builder builder(Fields options) {
        Builder builder = TestBroker.builder();
        for (String key : options.map().keySet()) {
            switch (key) {
                case "topics" -> builder.topics(options.texts(key));
                case "settings" -> options.fields(key).map().forEach(builder::set);
                case "brokers" -> builder.brokers(options.number(key));
                case "tls" -> builder.tls();
                case "users" -> builder.users(options.texts(key));
                case "as_version" -> builder.asVersion(options.text(key));
                case "from_dir" -> builder.fromDir(Path.of(options.text(key)));
                case "chaos" -> builder.chaos(options.number(key));
                default -> throw new AssertionError(key);
            }
        }
        return builder;
    }

    /// The action is the first field.
    private static Fault fault(Fields fields) {
        Fault fault = null;
        for (String key : fields.map().keySet()) {
            boolean isText = fields.map().get(key) instanceof String;
            fault = switch (key) {
                case "error" -> isText ? Fault.error(fields.text(key)) : Fault.error(fields.number(key));
                case "delay_ms" -> Fault.delay(fields.duration(key));
                case "hold" -> Fault.hold();
                case "throttle_ms" -> Fault.throttle(fields.duration(key));
                case "disconnect" -> Fault.disconnect();
                case "expire_member" -> Fault.expireMember();
                case "move_leader" -> Fault.moveLeader();
                case "count" -> Fault.count();
                case "api" -> fault.api(fields.text(key));
                case "topic" -> fault.topic(fields.text(key));
                case "partition" -> fault.partition(fields.number(key));
                case "group" -> fault.group(fields.text(key));
                case "transactional_id" -> fault.transactionalId(fields.text(key));
                case "client_id" -> fault.clientId(fields.text(key));
                case "broker" -> fault.broker(fields.number(key));
                case "after" -> fault.after(fields.number(key));
                case "times" -> isText ? fault.always() : fault.times(fields.number(key));
                case "after_effect" -> fault.afterEffect();
                default -> throw new AssertionError(key);
            };
        }
        return fault;
    }

    private static NewRecord record(Map<String, Object> json) {
        NewRecord record = NewRecord.of(Json.bytes(json, "value")).key(Json.bytes(json, "key"));
        for (var header : Json.objects(json.getOrDefault("headers", List.of()))) {
            record.header((String) header.get("name"), Json.bytes(header, "value"));
        }
        if (json.get("partition") instanceof Long partition) {
            record.partition(partition.intValue());
        }
        return json.get("timestamp") instanceof Long timestamp ? record.timestamp(timestamp) : record;
    }

    private static void assertMatches(Object expected, Object actual, String step) throws Exception {
        if (expected instanceof Map<?, ?> fields) {
            for (Object key : fields.keySet()) {
                assertMatches(fields.get(key), field(actual, key), step);
            }
        } else if (expected instanceof List<?> wanted && actual instanceof List<?> found) {
            assertEquals(wanted.size(), found.size(), step);
            for (int index = 0; index < wanted.size(); index++) {
                assertMatches(wanted.get(index), found.get(index), step);
            }
        } else {
            assertEquals(Json.write(expected), Json.write(actual), step);
        }
    }

    private static Object field(Object object, Object key) throws ReflectiveOperationException {
        if (object instanceof Map<?, ?> map) {
            return map.get(key);
        }
        String name = Pattern.compile("_(.)").matcher((String) key).replaceAll(match -> match.group(1).toUpperCase());
        return object.getClass().getMethod(name).invoke(object);
    }
}
