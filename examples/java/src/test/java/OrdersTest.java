import static org.junit.jupiter.api.Assertions.assertEquals;

import highwater.junit.*;
import java.time.Duration;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.StringSerializer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class OrdersTest {
    @RegisterExtension TestBroker broker = TestBroker.builder().topics("orders:3").build();

    @Test
    void orderIsWrittenOnceIfTheResponseIsLost() {
        broker.inject(Fault.disconnect().api("Produce").afterEffect());
        try (var producer = new KafkaProducer<>(broker.clientSettings(), new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "hello"));
        }
        assertEquals(1, broker.records("orders", 1, Duration.ofSeconds(30)).size());
    }
}
