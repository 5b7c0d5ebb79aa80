import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.MetricName;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Writes and reads records of 1,000 bytes, and prints the rates of their second half. */
public class Throttled {
  public static void main(String[] arguments) {
    String topic = arguments[1];
    long[] times = new long[Integer.parseInt(arguments[2])];
    var config = new HashMap<String, Object>(Map.of("bootstrap.servers", arguments[0], "client.id", topic));
    try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
      for (int i = 0; i < times.length; i++) {
        producer.send(new ProducerRecord<>(topic, String.format("%01000d", i)), (stored, error) -> {
          if (error != null) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
          }
          times[(int) stored.offset()] = System.nanoTime();
        });
      }
      producer.flush();
      report("produce", producer.metrics(), times);
    }
    config.put("auto.offset.reset", "earliest");
    config.put("max.partition.fetch.bytes", 20_000);
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.assign(List.of(new TopicPartition(topic, 0)));
      for (int i = 0; i < times.length; ) {
        for (var record : consumer.poll(Duration.ofSeconds(1))) {
          if (Integer.parseInt(record.value()) != i) {
            throw new AssertionError("record " + i + " is " + record.value());
          }
          times[i++] = System.nanoTime();
        }
      }
      report("fetch", consumer.metrics(), times);
    }
  }

  static void report(String direction, Map<MetricName, ? extends Metric> metrics, long[] times) {
    boolean throttled = metrics.values().stream()
        .anyMatch(m -> m.metricName().name().equals(direction + "-throttle-time-max") && (double) m.metricValue() > 0);
    int half = times.length / 2;
    System.out.printf("%s: throttled=%b, %.1f records/s%n", direction, throttled, half * 1e9 / (times[times.length - 1] - times[half - 1]));
  }
}
