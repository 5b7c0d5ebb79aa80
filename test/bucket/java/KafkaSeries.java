import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** A driver (see largetopic_linux_test.go) for Kafka's Java client. */
public class KafkaSeries {
  public static void main(String[] args) throws Exception {
    int count = Integer.parseInt(args[2]);
    if (args[0].equals("write")) write(args[1], count, Integer.parseInt(args[3]));
    else read(args[1], count);
  }

  static byte[] body(int partition, long offset) {
    return String.format("%-20s%12d", "large-" + partition, offset).repeat(2048).getBytes();
  }

  static void pause() throws Exception {
    System.out.println("paused");
    System.in.read();
  }

  static void write(String servers, int count, int partition) throws Exception {
    // The disk alarm blocks the producer for longer than it waits by default.
    Map<String, Object> config = Map.of("bootstrap.servers", servers, "batch.size", 1 << 19,
        "max.block.ms", 600_000, "delivery.timeout.ms", 600_000);
    try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
      for (int n = 0; n < count; n++) {
        if (n == count / 2) {
          producer.flush();
          pause();
        }
        producer.send(new ProducerRecord<>("large", partition, null, body(partition, n)), (stored, error) -> {
          if (error != null) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
          }
        });
      }
    }
  }

  static void read(String servers, int count) throws Exception {
    Map<String, Object> config = Map.of("bootstrap.servers", servers, "group.id", "java", "auto.offset.reset", "earliest");
    var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
    long[] next = new long[3];
    consumer.subscribe(List.of("large"), new ConsumerRebalanceListener() {
      public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}

      public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        System.out.println("subscribed");
        partitions.forEach(p -> consumer.seek(p, next[p.partition()]));
      }
    });
    for (int received = 0; received < next.length * count; ) {
      for (var r : consumer.poll(Duration.ofSeconds(1))) {
        long want = next[r.partition()]++;
        if (r.offset() != want || !Arrays.equals(r.value(), body(r.partition(), want))) {
          throw new AssertionError("got " + r + ", want offset " + want);
        }
        if (received++ == 0) pause();
      }
    }
    consumer.close();
  }
}
