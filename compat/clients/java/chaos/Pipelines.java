import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.Consumer;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.Producer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;

/**
 * Six small applications, each with a classic mistake that can be switched on.
 * {@code python/chaos_pipelines.py} has the same ones.
 */
final class Pipelines {
    private static final List<String> ORDERS = List.of("orders");
    private static final Map<String, Object> EARLIEST = Map.of("auto.offset.reset", "earliest");
    private static final Duration POLL = Duration.ofMillis(50);
    private static final Duration BATCH = Duration.ofMillis(250);

    static void run(Application app) throws Exception {
        switch (app.name()) {
            case "no-idempotence" -> noIdempotence(app);
            case "no-acks" -> noAcks(app);
            case "early-commit" -> earlyCommit(app);
            case "offsets-outside" -> offsetsOutside(app);
            case "ignored-revocation" -> ignoredRevocation(app);
            case "latest" -> latest(app);
            default -> throw new IllegalArgumentException("no pipeline " + app.name());
        }
    }

    /** Publishes orders. Without idempotence, a retry can write an order twice. */
    static void noIdempotence(Application app) throws Exception {
        publish(app, Map.of("enable.idempotence", !app.isMistaken()));
    }

    /** Publishes orders. Without acknowledgements, nothing retries a failed write. */
    static void noAcks(Application app) throws Exception {
        publish(app, Map.of("acks", app.isMistaken() ? "0" : "all"));
    }

    /** Stores orders in batches. One that is committed on arrival can be dropped with its batch. */
    static void earlyCommit(Application app) throws IOException {
        var batch = new ArrayList<ConsumerRecord<String, String>>();
        try (var consumer = app.consumer(EARLIEST)) {
            consumer.subscribe(ORDERS, new DropOnRevocation(batch));
            while (app.isRunning()) {
                var deadline = Instant.now().plus(BATCH);
                while (Instant.now().isBefore(deadline)) {
                    var orders = poll(consumer);
                    batch.addAll(orders);
                    if (!orders.isEmpty() && app.isMistaken()) {
                        commit(consumer);
                    }
                }
                batch.forEach(order -> app.database().add(order.value()));
                if (!batch.isEmpty() && !app.isMistaken()) {
                    commit(consumer);
                }
                batch.clear();
            }
        }
    }

    /** Bills orders in transactions. A separate commit of their offsets can fail on its own. */
    static void offsetsOutside(Application app) throws IOException {
        try (var producer = app.producer(Map.of("transactional.id", app.name()));
             var consumer = app.consumer(EARLIEST)) {
            producer.initTransactions();
            consumer.subscribe(ORDERS);
            while (app.isRunning()) {
                var orders = poll(consumer);
                if (orders.isEmpty()) {
                    continue;
                }
                producer.beginTransaction();
                try {
                    orders.forEach(order -> producer.send(invoice(order)));
                    if (app.isMistaken()) {
                        producer.commitTransaction();
                        commit(consumer);
                    } else {
                        sendOffsets(producer, consumer, orders);
                        producer.commitTransaction();
                    }
                } catch (KafkaException _) {
                    abort(producer, consumer, orders);
                }
            }
        }
    }

    /** Bills orders in batches. A batch that outlives its partitions gets their orders again. */
    static void ignoredRevocation(Application app) throws IOException {
        var batch = new ArrayList<ConsumerRecord<String, String>>();
        try (var producer = app.producer(Map.of("transactional.id", app.name()));
             var consumer = app.consumer(EARLIEST)) {
            producer.initTransactions();
            if (app.isMistaken()) {
                consumer.subscribe(ORDERS);
            } else {
                consumer.subscribe(ORDERS, new DropOnRevocation(batch));
            }
            while (app.isRunning()) {
                var deadline = Instant.now().plus(BATCH);
                while (Instant.now().isBefore(deadline)) {
                    batch.addAll(poll(consumer));
                }
                if (batch.isEmpty()) {
                    continue;
                }
                producer.beginTransaction();
                try {
                    batch.forEach(order -> producer.send(invoice(order)));
                    sendOffsets(producer, consumer, batch);
                    producer.commitTransaction();
                } catch (KafkaException _) {
                    abort(producer, consumer, batch);
                }
                batch.clear();
            }
        }
    }

    /** Stores the orders of a growing topic. "latest" skips the first ones of a new partition. */
    static void latest(Application app) throws IOException {
        var reset = app.isMistaken() ? "latest" : "earliest";
        Map<String, Object> settings = Map.of("auto.offset.reset", reset, "metadata.max.age.ms", 1000);
        try (var consumer = app.consumer(settings)) {
            consumer.subscribe(ORDERS);
            while (app.isRunning()) {
                var orders = poll(consumer);
                if (!orders.isEmpty()) {
                    orders.forEach(order -> app.database().add(order.value()));
                    commit(consumer);
                }
            }
        }
    }

    private static void publish(Application app, Map<String, Object> settings)
            throws ExecutionException, InterruptedException {
        var deliveries = new ArrayList<Future<?>>();
        try (var producer = app.producer(settings)) {
            app.incomingOrders().forEach(order ->
                deliveries.add(producer.send(new ProducerRecord<>("orders", order, order))));
        }
        for (var delivery : deliveries) {
            delivery.get();
        }
    }

    private static List<ConsumerRecord<String, String>> poll(Consumer<String, String> consumer) {
        var orders = new ArrayList<ConsumerRecord<String, String>>();
        consumer.poll(POLL).forEach(orders::add);
        return orders;
    }

    private static ProducerRecord<String, String> invoice(ConsumerRecord<String, String> order) {
        return new ProducerRecord<>("invoices", order.key(), order.value());
    }

    private static void commit(Consumer<String, String> consumer) {
        try {
            consumer.commitSync();
        } catch (CommitFailedException | RebalanceInProgressException _) {
            // The group resumes at the previous commit.
        }
    }

    private static void sendOffsets(Producer<String, String> producer,
            Consumer<String, String> consumer, List<ConsumerRecord<String, String>> orders) {
        var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
        for (var order : orders) {
            offsets.put(partitionOf(order), new OffsetAndMetadata(order.offset() + 1));
        }
        producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
    }

    /**
     * Aborts the transaction, and rewinds the consumer to the orders that were in it. After a fatal
     * error the abort throws too.
     */
    private static void abort(Producer<String, String> producer,
            Consumer<String, String> consumer, List<ConsumerRecord<String, String>> orders) {
        producer.abortTransaction();
        for (var order : orders.reversed()) {
            if (consumer.assignment().contains(partitionOf(order))) {
                consumer.seek(partitionOf(order), order.offset());
            }
        }
    }

    private static TopicPartition partitionOf(ConsumerRecord<String, String> order) {
        return new TopicPartition(order.topic(), order.partition());
    }

    /** The next owner of the partitions reads these orders again. */
    private record DropOnRevocation(List<ConsumerRecord<String, String>> batch)
            implements ConsumerRebalanceListener {
        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            batch.removeIf(order -> partitions.contains(partitionOf(order)));
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}
    }
}
