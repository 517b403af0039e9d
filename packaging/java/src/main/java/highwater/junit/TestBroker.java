package highwater.junit;

import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeAllCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtensionContext;
import org.opentest4j.TestAbortedException;

/// A throwaway Kafka-compatible broker or cluster, as an extension of JUnit Jupiter.
///
/// ```java
/// @RegisterExtension TestBroker broker = TestBroker.builder().topics("orders:3").build();
/// ```
///
/// In an instance field, each test has its own broker. In a static field, the tests of the class
/// share one. A failed test gets the broker's report and the end of its log as a suppressed
/// exception. The binary is the one in `HIGHWATER_BIN`, or else `highwater` on `PATH`.
public final class TestBroker extends Controls
        implements BeforeAllCallback, BeforeEachCallback, AfterEachCallback, AutoCloseable {
    private final Options options;
    private volatile Running running;

    /// `attachedTo` has the addresses of a running broker, or is null.
    record Options(List<String> arguments, Map<String, Object> attachedTo, Duration timeout, boolean isStrict) {}

    /// `ready` is what `highwater dev` has printed. An attached broker has no process.
    private record Running(Map<String, Object> ready, Client client, Optional<DevProcess> process) {}

    TestBroker(Options options) {
        this.options = options;
    }

    /// Describes a single node without topics.
    public static Builder builder() {
        return new Builder();
    }

    /// Starts the broker unless it runs. JUnit leaves a broker running that it has not started.
    public synchronized TestBroker start() {
        if (running != null) {
            return this;
        }
        Duration timeout = options.timeout();
        Map<String, Object> ready = options.attachedTo();
        Optional<DevProcess> process = Optional.empty();
        if (ready == null) {
            process = Optional.of(new DevProcess(options.arguments(), timeout));
            ready = process.get().waitUntilReady();
        }
        running = new Running(ready, new Client((String) ready.get("control"), timeout), process);
        return this;
    }

    /// Applies [Builder#strict], ends the process and removes its data.
    @Override
    public synchronized void close() {
        try {
            applyStrict();
        } finally {
            shutDown();
        }
    }

    /// The `host:port` of each broker, with commas.
    public String bootstrapServers() {
        return readyText("bootstrap").orElseThrow();
    }

    /// The URL of the control API.
    public String controlUrl() {
        return readyText("control").orElseThrow();
    }

    /// The URL of REST, gRPC, the schema registry and the console.
    public Optional<String> gatewayUrl() {
        return readyText("gateway");
    }

    /// The URL of the metrics, if `highwater.http.listen` is set.
    public Optional<String> httpUrl() {
        return readyText("http");
    }

    /// The temporary directory with the data.
    public Optional<Path> dataDir() {
        return readyText("data_dir").map(Path::of);
    }

    /// Returns a new map with all that Java's clients need to connect as the first user.
    public Map<String, Object> clientSettings() {
        return settings("client");
    }

    /// Like [#clientSettings], for a consumer whose classic group rebalances at once.
    public Map<String, Object> consumerSettings() {
        return settings("consumer");
    }

    /// What the broker has logged so far.
    public String log() {
        return running().process().map(DevProcess::log).orElse("");
    }

    @Override
    public void beforeAll(ExtensionContext context) {
        startFor(context);
    }

    @Override
    public void beforeEach(ExtensionContext context) {
        startFor(context);
    }

    @Override
    public void afterEach(ExtensionContext context) {
        Throwable failure = context.getExecutionException().orElse(null);
        if (failure == null) {
            applyStrict();
        } else if (running != null && !(failure instanceof TestAbortedException)) {
            failure.addSuppressed(diagnostics());
        }
    }

    /// JUnit closes the values of a store when its test or class ends.
    private synchronized void startFor(ExtensionContext context) {
        if (running == null) {
            start();
            AutoCloseable shutDown = this::shutDown;
            context.getStore(ExtensionContext.Namespace.create(this)).put(this, shutDown);
        }
    }

    private synchronized void shutDown() {
        if (running != null) {
            running.client().close();
            running.process().ifPresent(DevProcess::stop);
            running = null;
        }
    }

    private void applyStrict() {
        String cause = options.isStrict() && running != null ? report().strictFailure() : null;
        if (cause != null) {
            var failure = new AssertionError("strict: " + cause);
            failure.addSuppressed(diagnostics());
            throw failure;
        }
    }

    private BrokerException diagnostics() {
        String text = "report of the broker " + bootstrapServers() + ":\n";
        try {
            text += report().text().strip();
        } catch (BrokerException failure) {
            // A broker that has died must not hide the test's own error.
            text += failure.getMessage();
        }
        String log = running().process().map(DevProcess::logTail).orElse("");
        var diagnostics = new BrokerException(log.isEmpty() ? text : text + "\nlog of the broker:\n" + log);
        diagnostics.setStackTrace(new StackTraceElement[0]);
        return diagnostics;
    }

    @Override
    Client client() {
        return running().client();
    }

    private Running running() {
        Running current = running;
        if (current == null) {
            throw new IllegalStateException("the broker is not started: use @RegisterExtension, or call start()");
        }
        return current;
    }

    private Optional<String> readyText(String key) {
        return Optional.ofNullable((String) running().ready().get(key));
    }

    private Map<String, Object> settings(String key) {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", bootstrapServers()));
        if (running().ready().get(key) instanceof Map<?, ?> notations) {
            settings.putAll(Json.object(notations.get("java")));
        }
        return settings;
    }
}
