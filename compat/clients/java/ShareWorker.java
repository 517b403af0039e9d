import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.errors.RetriableException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** A Java worker for the suite {@code share-groups}: BOOTSTRAP TOPIC GROUP. */
public class ShareWorker {
    static final int RELEASE_EVERY = 10;

    public static void main(String[] arguments) {
        Map<String, Object> config = Map.of(
            "bootstrap.servers", arguments[0],
            "group.id", arguments[2],
            "share.acknowledgement.mode", "explicit",
            "max.poll.records", 50,
            "reconnect.backoff.max.ms", 200);
        var text = new StringDeserializer();
        try (var consumer = new KafkaShareConsumer<>(config, text, text)) {
            consumer.subscribe(List.of(arguments[1]));
            while (true) {
                try {
                    work(consumer);
                } catch (RetriableException e) {
                    e.printStackTrace();
                }
            }
        }
    }

    /** Handles the records of one poll. */
    static void work(KafkaShareConsumer<String, String> consumer) {
        Map<Integer, List<String>> accepted = new HashMap<>();
        for (var polled : consumer.poll(Duration.ofMillis(100))) {
            String record = polled.partition() + " " + polled.offset() + " " + polled.value();
            if (polled.offset() % RELEASE_EVERY == 0 && polled.deliveryCount().orElseThrow() == 1) {
                report("released", record);
                consumer.acknowledge(polled, AcknowledgeType.RELEASE);
            } else {
                report("processed", record);
                consumer.acknowledge(polled, AcknowledgeType.ACCEPT);
                accepted.computeIfAbsent(polled.partition(), p -> new ArrayList<>()).add(record);
            }
        }
        consumer.commitSync(Duration.ofSeconds(10)).forEach((partition, error) -> {
            if (error.isEmpty()) {
                accepted.getOrDefault(partition.partition(), List.of())
                    .forEach(record -> report("confirmed", record));
            }
        });
    }

    /** One write for each line, because the workers share a pipe. */
    static void report(String event, String record) {
        System.out.print(event + " java " + record + "\n");
    }
}
