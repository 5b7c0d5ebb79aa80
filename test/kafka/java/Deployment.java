import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.RebalanceInProgressException;
import org.apache.kafka.common.serialization.StringDeserializer;

/** The consumers of a deployment (see deployment_test.go): Deployment ADDRESS TOPIC. */
public class Deployment extends Thread {
  final Map<String, Object> config = new HashMap<>();
  volatile boolean stopping;

  public static void main(String[] args) throws InterruptedException {
    Thread.setDefaultUncaughtExceptionHandler((thread, e) -> System.out.println("error " + e));
    var running = new HashMap<String, Deployment>();
    for (Scanner words = new Scanner(System.in); words.hasNext(); ) {
      String name = words.next();
      String protocol = words.next();
      Deployment old = running.remove(name);
      if (old != null) {
        old.stopping = true;
        old.join();
      }
      if (!protocol.equals("stopped")) {
        running.put(name, new Deployment(args[0], args[1], name, protocol));
        running.get(name).start();
      }
    }
  }

  Deployment(String address, String topic, String name, String protocol) {
    config.putAll(Map.of("bootstrap.servers", address, "group.id", topic,
        "client.id", name + "-" + protocol, "auto.offset.reset", "earliest", "fetch.max.wait.ms", 100));
    if (name.equals("static")) {
      config.put("group.instance.id", name);
    }
    if (protocol.equals("consumer")) {
      config.put("group.protocol", protocol);
    } else {
      String assignor = protocol.equals("eager") ? "RangeAssignor" : "CooperativeStickyAssignor";
      config.put("partition.assignment.strategy", "org.apache.kafka.clients.consumer." + assignor);
      config.put("heartbeat.interval.ms", 200);
    }
  }

  @Override
  public void run() {
    try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
      consumer.subscribe(List.of((String) config.get("group.id")), new ConsumerRebalanceListener() {
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {}

        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
          consumer.commitSync();
        }
      });
      while (!stopping) {
        var records = consumer.poll(Duration.ofMillis(100));
        records.forEach(record -> System.out.println(config.get("client.id") + " " + record.value()));
        try {
          consumer.commitSync();
        } catch (RebalanceInProgressException e) {
          // A cooperative member polls during its rebalance, but cannot commit.
        }
      }
    }
  }
}
