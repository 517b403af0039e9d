import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.Trigger;

/**
 * The Spark jobs of the suite {@code frameworks}: {@code CLIENT_PROPERTIES NAME (stream CHECKPOINT | batch FILE)}.
 *
 * <p>{@code stream} writes each value of NAME-input to NAME-output as a key, with the square of its offset as the value.
 * {@code batch} writes the partition, offset and value of each record of NAME-input to FILE.
 */
public class SparkSquares {
    public static void main(String[] arguments) throws Exception {
        var client = clientOptions(Path.of(arguments[0]));
        String name = arguments[1];
        var source = new HashMap<>(client);
        source.putAll(Map.of("subscribe", name + "-input", "startingOffsets", "earliest", "groupIdPrefix", name));
        try (var spark = session(name)) {
            if (arguments[2].equals("stream")) {
                stream(spark, source, client, name + "-output", arguments[3]);
            } else {
                batch(spark, source, Path.of(arguments[3]));
            }
        }
    }

    static Map<String, String> clientOptions(Path properties) throws IOException {
        var client = new Properties();
        try (var file = Files.newBufferedReader(properties)) {
            client.load(file);
        }
        var options = new HashMap<String, String>();
        client.forEach((key, value) -> options.put("kafka." + key, (String) value));
        return options;
    }

    static SparkSession session(String name) {
        return SparkSession.builder()
            .appName(name)
            // Two threads, and four attempts per task as on a Spark cluster.
            .master("local[2,4]")
            .config("spark.driver.host", "127.0.0.1")
            .config("spark.driver.bindAddress", "127.0.0.1")
            .config("spark.local.dir", Path.of("").toAbsolutePath().toString())
            .config("spark.ui.enabled", false)
            .getOrCreate();
    }

    static void stream(SparkSession spark, Map<String, String> source, Map<String, String> sink, String topic,
            String checkpoint) throws Exception {
        spark.readStream().format("kafka").options(source).load()
            .selectExpr("value AS key", "CAST(offset * offset AS STRING) AS value")
            .writeStream().format("kafka").options(sink)
            .option("topic", topic)
            .option("checkpointLocation", checkpoint)
            .trigger(Trigger.ProcessingTime("500 milliseconds"))
            .start()
            .awaitTermination();
    }

    static void batch(SparkSession spark, Map<String, String> source, Path file) throws IOException {
        // More tasks than partitions, so that some begin and end in the middle of a log.
        var rows = spark.read().format("kafka").options(source).option("minPartitions", 8).load()
            .selectExpr("partition", "offset", "CAST(value AS STRING)")
            .collectAsList();
        Files.write(file, rows.stream().map(row -> row.mkString(" ")).toList());
    }
}
