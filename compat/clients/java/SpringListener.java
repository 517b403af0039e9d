import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.AfterRollbackProcessor;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultAfterRollbackProcessor;
import org.springframework.util.backoff.FixedBackOff;

/**
 * The Spring Boot application of the suite {@code frameworks}, configured by {@code --spring.config.location}.
 *
 * <p>Creates its topics, and copies NAME-input to NAME-output with a transaction per record. Of every ten records, one
 * fails twice and then succeeds, and one always fails and ends in NAME-input-dlt.
 */
@Configuration
@EnableAutoConfiguration
public class SpringListener {
    static final int CYCLE = 10, FAILS_TWICE = 3, FAILS_ALWAYS = 7, ATTEMPTS = 4;

    private final String name;
    private final KafkaTemplate<Object, Object> template;
    private final Map<String, Integer> attempts = new ConcurrentHashMap<>();

    public static void main(String[] arguments) {
        SpringApplication.run(SpringListener.class, arguments);
    }

    public SpringListener(@Value("${name}") String name, KafkaTemplate<Object, Object> template) {
        this.name = name;
        this.template = template;
    }

    @KafkaListener(topics = "${name}-input")
    void copy(ConsumerRecord<String, String> record) {
        // Waits for the acknowledgement, so that a rollback has a record to abort.
        template.send(name + "-output", record.partition(), null, record.value()).join();
        int attempt = attempts.merge(record.value(), 1, Integer::sum);
        long position = record.offset() % CYCLE;
        if (position == FAILS_ALWAYS || position == FAILS_TWICE && attempt <= 2) {
            throw new Rejected();
        }
    }

    @Bean
    KafkaAdmin.NewTopics topics() {
        return new KafkaAdmin.NewTopics(Stream.of("-input", "-output", "-input-dlt")
            .map(suffix -> TopicBuilder.name(name + suffix).partitions(3).config("retention.ms", "86400000").build())
            .toArray(NewTopic[]::new));
    }

    /** Only a rejection leads to a dead letter. Failures of the broker are retried without limit. */
    @Bean
    AfterRollbackProcessor<Object, Object> afterRollback() {
        var unlimited = new FixedBackOff(100, FixedBackOff.UNLIMITED_ATTEMPTS);
        var processor = new DefaultAfterRollbackProcessor<Object, Object>(
            new DeadLetterPublishingRecoverer(template), unlimited, template, true);
        processor.setBackOffFunction((record, error) -> isRejection(error) ? new FixedBackOff(10, ATTEMPTS - 1) : null);
        return processor;
    }

    static boolean isRejection(Throwable error) {
        return error != null && (error instanceof Rejected || isRejection(error.getCause()));
    }

    static class Rejected extends RuntimeException {
        private static final long serialVersionUID = 1L;
    }
}
