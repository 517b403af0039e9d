import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.api.common.state.ValueState;
import org.apache.flink.api.common.state.ValueStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * The Flink job of the suite {@code frameworks}: {@code CLIENT_PROPERTIES NAME KEYS}.
 *
 * <p>Keys each {@code PARTITION-OFFSET} of NAME-input by its offset modulo KEYS, and writes it to NAME-output with the
 * number of records of that key so far. A task fails when it finds one of the two trigger files, and deletes it.
 */
public class FlinkCount {
    static final int PARALLELISM = 2;
    static final Path FAIL_BEFORE_CHECKPOINT = Path.of("fail-before-checkpoint");
    static final Path FAIL_BEFORE_COMMIT = Path.of("fail-before-commit");

    public static void main(String[] arguments) throws Exception {
        var client = new Properties();
        try (var file = Files.newBufferedReader(Path.of(arguments[0]))) {
            client.load(file);
        }
        String name = arguments[1];
        int keys = Integer.parseInt(arguments[2]);
        var environment = StreamExecutionEnvironment.createLocalEnvironment(PARALLELISM, configuration());
        environment.fromSource(source(client, name), WatermarkStrategy.noWatermarks(), "input")
            .map(new CompletedCheckpoints())
            .keyBy(value -> key(value, keys), Types.STRING)
            .map(new Count())
            .sinkTo(sink(client, name, keys));
        environment.execute(name);
    }

    static Configuration configuration() {
        var configuration = Configuration.fromMap(Map.of(
            "execution.checkpointing.interval", "1s",
            "execution.checkpointing.dir", Path.of("checkpoints").toUri().toString(),
            "restart-strategy.type", "fixed-delay",
            "restart-strategy.fixed-delay.attempts", "10",
            "io.tmp.dirs", Path.of("").toAbsolutePath().toString()));
        for (String key : new String[] {"rest.address", "rest.bind-address", "jobmanager.rpc.address",
                "jobmanager.bind-host", "taskmanager.host", "taskmanager.bind-host"}) {
            configuration.setString(key, "127.0.0.1");
        }
        return configuration;
    }

    static KafkaSource<String> source(Properties client, String name) {
        return KafkaSource.<String>builder()
            .setProperties(client)
            .setTopics(name + "-input")
            .setGroupId(name)
            .setStartingOffsets(OffsetsInitializer.earliest())
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
    }

    static KafkaSink<String> sink(Properties client, String name, int keys) {
        return KafkaSink.<String>builder()
            .setKafkaProducerConfig(client)
            // Flink's default of an hour exceeds the default of transaction.max.timeout.ms.
            .setProperty("transaction.timeout.ms", "600000")
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix(name)
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                .setTopic(name + "-output")
                .setKeySerializationSchema((String result) -> key(result, keys).getBytes(StandardCharsets.UTF_8))
                .setValueSerializationSchema(new SimpleStringSchema())
                .build())
            .build();
    }

    static String key(String inputOrResult, int keys) {
        return String.valueOf(Long.parseLong(inputOrResult.split("[- ]")[1]) % keys);
    }

    /** Chained to the sink, so it shares the sink's thread and fails with it. */
    static class Count extends RichMapFunction<String, String> implements CheckpointedFunction, CheckpointListener {
        private static final long serialVersionUID = 1L;
        private transient ValueState<Long> count;
        private transient boolean hasNewResults;
        /** The checkpoint whose transaction has results and is not committed yet, or null. */
        private transient Long uncommitted;

        @Override
        public void initializeState(FunctionInitializationContext context) {
            count = context.getKeyedStateStore().getState(new ValueStateDescriptor<>("count", Types.LONG));
        }

        @Override
        public String map(String value) throws Exception {
            if (uncommitted != null && Files.exists(FAIL_BEFORE_COMMIT)) {
                // While this thread waits, the sink cannot commit. The restored job must resume the transaction.
                CompletedCheckpoints.completion(uncommitted).get(1, TimeUnit.MINUTES);
                failIfTriggered(FAIL_BEFORE_COMMIT);
            }
            count.update(count.value() == null ? 1 : count.value() + 1);
            hasNewResults = true;
            return value + " " + count.value();
        }

        @Override
        public void snapshotState(FunctionSnapshotContext context) throws IOException {
            if (hasNewResults) {
                // The sink has flushed these results. The restored job must abort their transaction.
                failIfTriggered(FAIL_BEFORE_CHECKPOINT);
                uncommitted = context.getCheckpointId();
            }
            hasNewResults = false;
        }

        @Override
        public void notifyCheckpointComplete(long checkpoint) {
            uncommitted = null;
        }

        static void failIfTriggered(Path trigger) throws IOException {
            if (Files.deleteIfExists(trigger)) {
                throw new IOException("injected task failure: " + trigger);
            }
        }
    }

    /** Runs in the source's tasks, and tells the other tasks of this JVM when a checkpoint is complete. */
    static class CompletedCheckpoints implements MapFunction<String, String>, CheckpointListener {
        private static final long serialVersionUID = 1L;
        private static final Map<Long, CompletableFuture<Void>> COMPLETIONS = new ConcurrentHashMap<>();

        static CompletableFuture<Void> completion(long checkpoint) {
            return COMPLETIONS.computeIfAbsent(checkpoint, id -> new CompletableFuture<>());
        }

        @Override
        public String map(String value) {
            return value;
        }

        @Override
        public void notifyCheckpointComplete(long checkpoint) {
            completion(checkpoint).complete(null);
        }
    }
}
