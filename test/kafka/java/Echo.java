import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/** An echo client (see reconnect_test.go): Echo ADDRESS TOPIC SESSION_TIMEOUT_MS. */
public class Echo {
  public static void main(String[] args) {
    String address = args[0];
    String topic = args[1];
    var producer = new KafkaProducer<>(Map.<String, Object>of("bootstrap.servers", address),
        new StringSerializer(), new StringSerializer());
    new Thread(() -> {
      for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
        producer.send(new ProducerRecord<>(topic, lines.nextLine()));
      }
    }).start();
    Map<String, Object> config = Map.of("bootstrap.servers", address, "group.id", topic,
        "auto.offset.reset", "earliest", "session.timeout.ms", args[2]);
    var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    consumer.subscribe(List.of(topic));
    while (true) {
      consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println(record.value()));
    }
  }
}
