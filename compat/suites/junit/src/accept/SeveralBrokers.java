package accept;

import kafka.server.KafkaBroker;

import org.apache.kafka.common.Node;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import org.apache.kafka.common.test.api.ClusterConfig;

import java.nio.file.Files;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.function.Predicate;
import java.util.stream.Collectors;

/** A ClusterInstance bound to a cluster under test, which is replaced for each test. Brokers are stopped and started by id. */
public final class SeveralBrokers extends ExternalCluster {
    private final Map<Integer, ClusterMember> members = new TreeMap<>();
    private Map<Integer, KafkaBroker> brokers;

    public SeveralBrokers(ClusterConfig config, boolean isCombined) {
        super(config, isCombined);
    }

    /** Replaces the cluster with an empty one. Settings for ids beyond its size are those of Kafka's controllers. */
    public static void restart(int size, Map<String, String> common, Map<Integer, Map<String, String>> perBroker) {
        List<String> words = new ArrayList<>(List.of(String.valueOf(size)));
        common.forEach((key, value) -> words.add(key + "=" + value));
        perBroker.forEach((id, own) -> own.forEach((key, value) -> words.add(id + ":" + key + "=" + value)));
        Broker.closeAdmin();
        Broker.run("restart", String.join(";", words));
    }

    @Override
    void setUp(Map<String, String> settings) {
        int size = config().numBrokers() == 1 ? Broker.CLUSTER_SIZE : config().numBrokers();
        restart(size, settings, config().perServerOverrideProperties());
        for (Node node : Broker.nodes()) members.put(node.id(), new ClusterMember(node.id(), node.port()));
    }

    @Override
    public void release() {
        // Kafka's check for leaked threads would find that of the admin client.
        Broker.closeAdmin();
        super.release();
    }

    @Override public Set<Integer> brokerIds() { return members.keySet(); }
    @Override public Set<Integer> controllerIds() { return Set.of(Broker.get(Broker.admin().describeCluster().controller()).id()); }
    @Override public void shutdownBroker(int id) { members.get(id).stop(); }
    @Override public void startBroker(int id) { members.get(id).start(); }
    @Override public List<Integer> brokerBoundPorts() { return members.values().stream().map(this::port).toList(); }

    @Override
    public String bootstrapServers() {
        return brokerBoundPorts().stream().map(port -> "127.0.0.1:" + port).collect(Collectors.joining(","));
    }

    private int port(ClusterMember member) {
        if (config().brokerSecurityProtocol() != SecurityProtocol.SASL_PLAINTEXT) return member.plaintextPort;
        String address = Broker.SASL_BOOTSTRAP.split(",")[member.id];
        return Integer.parseInt(address.substring(address.lastIndexOf(':') + 1));
    }

    @Override
    public Map<Integer, KafkaBroker> brokers() {
        if (brokers == null) {
            brokers = new TreeMap<>();
            members.forEach((id, member) -> brokers.put(id, member.mock(port(member), config())));
        }
        return brokers;
    }

    @Override
    public Map<Integer, KafkaBroker> aliveBrokers() {
        Map<Integer, KafkaBroker> alive = new TreeMap<>(brokers());
        alive.keySet().removeIf(id -> !members.get(id).isRunning());
        return alive;
    }

    @Override
    public void waitTopicCreation(String topic, int partitions) throws InterruptedException {
        awaitAll("topic " + topic + " with " + partitions + " partitions", member -> member.partitions(topic).size() == partitions
            && member.partitions(topic).stream().allMatch(partition -> partition.leaderId.isPresent()));
    }

    @Override
    public void waitTopicDeletion(String topic) throws InterruptedException {
        awaitAll("the deletion of topic " + topic + " and its directory",
            member -> member.partitions(topic).isEmpty() && !Files.exists(member.logDirectory().resolve(topic + "-0")));
    }

    private void awaitAll(String what, Predicate<ClusterMember> condition) throws InterruptedException {
        await(what, () -> members.values().stream().filter(ClusterMember::isRunning).allMatch(condition));
    }
}
