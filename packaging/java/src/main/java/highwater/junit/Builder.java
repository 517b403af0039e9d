package highwater.junit;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;

/// The options of a [TestBroker]. The broker checks them when it starts.
public final class Builder {
    // The log is shown only on failure, so it can be more detailed than that of `highwater dev`.
    private final List<String> arguments = new ArrayList<>(List.of("--set=highwater.log.level=info"));
    private Duration timeout = Duration.ofMinutes(1);
    private boolean isStrict;

    Builder() {}

    /// Creates topics, each of the form `NAME[:PARTITIONS][:KEY=VALUE]...`.
    public Builder topics(String... topics) {
        for (String topic : topics) {
            option("topic", topic);
        }
        return this;
    }

    /// Overrides the setting with this name of Kafka's.
    public Builder set(String name, Object value) {
        return option("set", name + "=" + value);
    }

    /// Starts a cluster with the ids 1 to `count` in place of a single node.
    public Builder brokers(int count) {
        return option("brokers", count);
    }

    /// Serves TLS with generated certificates.
    public Builder tls() {
        arguments.add("--tls");
        return this;
    }

    /// Requires a login, and creates users, each of the form `NAME:PASSWORD`.
    public Builder users(String... users) {
        for (String user : users) {
            option("user", user);
        }
        return this;
    }

    /// Advertises only the APIs and versions of a release of Kafka, such as `2.8`.
    public Builder asVersion(String release) {
        return option("as-version", release);
    }

    /// Starts a single node on a temporary copy of a stopped node's data directory.
    public Builder fromDir(Path directory) {
        return option("from-dir", directory);
    }

    /// Injects random faults, as this seed decides.
    public Builder chaos(long seed) {
        return option("chaos", seed);
    }

    /// Fails a test if the report has lost records at its end, or is incomplete.
    public Builder strict() {
        isStrict = true;
        return this;
    }

    /// Limits the start, the shutdown and each control. The default is one minute.
    public Builder timeout(Duration limit) {
        timeout = limit;
        return this;
    }

    /// Returns a broker that JUnit or [TestBroker#start] starts on loopback.
    public TestBroker build() {
        return new TestBroker(new TestBroker.Options(List.copyOf(arguments), null, timeout, isStrict));
    }

    /// Like [#attach(String, String)], for the broker of `highwater dev -- COMMAND`.
    public TestBroker attach() {
        return attach(System.getenv("HIGHWATER_CONTROL_URL"), System.getenv("KAFKA_BOOTSTRAP_SERVERS"));
    }

    /// Controls a running broker, and leaves it running. Only [#strict] and [#timeout] apply. That
    /// broker has no log here, and its client settings are only `bootstrap.servers`.
    public TestBroker attach(String controlUrl, String bootstrapServers) {
        if (controlUrl == null || bootstrapServers == null) {
            throw new BrokerException("attach needs both addresses, or `highwater dev -- COMMAND`");
        }
        Map<String, Object> addresses = Map.of("control", controlUrl, "bootstrap", bootstrapServers);
        return new TestBroker(new TestBroker.Options(List.of(), addresses, timeout, isStrict)).start();
    }

    private Builder option(String name, Object value) {
        arguments.add("--" + name + "=" + value);
        return this;
    }
}
