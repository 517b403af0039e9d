// Converts records of Kafka Connect's JsonConverter to Avro, as Apicurio's AvroConverter would have
// written them, without the header that has the schema's id. `compat/run record-debezium` runs it.
//
//     ConnectToAvro PREFIX
//
// Reads PREFIX.tsv, and writes PREFIX-avro.tsv, PREFIX-key.avsc and PREFIX-value.avsc.

import io.apicurio.registry.utils.converter.avro.AvroData;
import io.apicurio.registry.utils.converter.avro.AvroDataConfig;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.Map;
import org.apache.avro.generic.GenericDatumWriter;
import org.apache.avro.io.EncoderFactory;
import org.apache.kafka.connect.json.JsonConverter;

public class ConnectToAvro {
    private static final JsonConverter JSON = new JsonConverter();
    private static final AvroData AVRO = new AvroData(new AvroDataConfig(Map.of()));

    public static void main(String[] arguments) throws IOException {
        String prefix = arguments[0];
        JSON.configure(Map.of(), false);
        var lines = new ArrayList<String>();
        for (String line : Files.readAllLines(Path.of(prefix + ".tsv"))) {
            String[] columns = line.split("\t", -1);
            String key = convert(columns[0], Path.of(prefix + "-key.avsc"));
            String value = convert(columns[1], Path.of(prefix + "-value.avsc"));
            lines.add(key + "\t" + value);
        }
        Files.write(Path.of(prefix + "-avro.tsv"), lines);
    }

    /** Returns the datum in hex, and writes its schema to the file. A tombstone stays empty. */
    private static String convert(String json, Path schemaFile) throws IOException {
        if (json.isEmpty()) {
            return "";
        }
        var data = JSON.toConnectData("", json.getBytes(StandardCharsets.UTF_8));
        var schema = AVRO.fromConnectSchema(data.schema());
        Files.writeString(schemaFile, schema + "\n");
        var bytes = new ByteArrayOutputStream();
        var encoder = EncoderFactory.get().directBinaryEncoder(bytes, null);
        new GenericDatumWriter<>(schema).write(AVRO.fromConnectData(data.schema(), data.value()), encoder);
        return HexFormat.of().formatHex(bytes.toByteArray());
    }
}
