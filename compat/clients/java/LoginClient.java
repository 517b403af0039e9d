import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.errors.SaslAuthenticationException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The Java client of the suite {@code logins}: BOOTSTRAP CA_FILE, with one login per line of the input. */
public class LoginClient {
    static final String MODULES = "org.apache.kafka.common.security.";

    public static void main(String[] arguments) throws IOException {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line : input.lines().toList()) {
            String[] fields = line.split("\t");
            Properties config = login(fields[1], fields[2], fields[3], fields[4]);
            config.put("bootstrap.servers", arguments[0]);
            config.put("security.protocol", "SASL_SSL");
            config.put("ssl.truststore.type", "PEM");
            config.put("ssl.truststore.location", arguments[1]);
            System.out.println(outcome(config, fields[0]));
        }
    }

    static Properties login(String mechanism, String user, String secret, String isToken) throws IOException {
        Properties config = new Properties();
        config.put("sasl.mechanism", mechanism);
        String credentials = " required username=\"%s\" password=\"%s\"".formatted(user, secret);
        config.put("sasl.jaas.config", MODULES + switch (mechanism) {
            case "PLAIN" -> "plain.PlainLoginModule" + credentials + ";";
            case "OAUTHBEARER" -> "oauthbearer.OAuthBearerLoginModule required;";
            default -> "scram.ScramLoginModule" + credentials + " tokenauth=" + isToken + ";";
        });
        if (mechanism.equals("OAUTHBEARER")) {
            Path token = Files.writeString(Files.createTempFile("jwt", null), secret);
            token.toFile().deleteOnExit();
            System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", "file:" + token);
            config.put("sasl.oauthbearer.token.endpoint.url", "file:" + token);
            config.put("sasl.login.callback.handler.class", MODULES + "oauthbearer.OAuthBearerLoginCallbackHandler");
        }
        return config;
    }

    static String outcome(Properties config, String topic) {
        try {
            return roundTrip(config, topic).equals(topic) ? "ok" : "another record was read";
        } catch (Exception error) {
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                if (cause instanceof SaslAuthenticationException) return "refused";
            }
            return error.toString().replaceAll("\\s+", " ");
        }
    }

    static String roundTrip(Properties config, String topic) throws Exception {
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>(topic, topic)).get();
        }
        config.put("group.id", topic);
        config.put("auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(topic));
            return consumer.poll(Duration.ofSeconds(60)).iterator().next().value();
        }
    }
}
