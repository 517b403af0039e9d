import java.io.BufferedReader;
import java.io.IOException;
import java.io.PrintStream;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** What one run of a pipeline is given. An empty line of {@code input} ends the run. */
record Application(String name, boolean isMistaken, Map<String, String> consumerSettings,
        BufferedReader input, PrintStream output, List<String> database) {

    Producer<String, String> producer(Map<String, Object> settings) {
        var config = withClientId(settings);
        config.put("bootstrap.servers", consumerSettings.get("bootstrap.servers"));
        return new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
    }

    Consumer<String, String> consumer(Map<String, Object> settings) {
        var config = withClientId(settings);
        config.putAll(consumerSettings);
        config.put("group.id", name);
        config.put("enable.auto.commit", false);
        return new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    Stream<String> incomingOrders() {
        output.println("ready");
        return input.lines().takeWhile(line -> !line.isEmpty());
    }

    boolean isRunning() throws IOException {
        return !input.ready();
    }

    /** The default id counts the clients of the JVM, so it would depend on the other runs. */
    private Map<String, Object> withClientId(Map<String, Object> settings) {
        var config = new HashMap<>(settings);
        config.put("client.id", name);
        // Concurrent runs would replace each other's MBeans.
        config.put("metric.reporters", "");
        return config;
    }
}
