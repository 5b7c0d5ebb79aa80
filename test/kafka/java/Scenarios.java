import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.TopicExistsException;
import org.apache.kafka.common.serialization.*;

/** Exercises Kafka's Java client. The test that runs it enforces the timeout. */
public class Scenarios {
  static final Duration POLL = Duration.ofMillis(50);
  static final List<String> SETTINGS = List.of("acks=all", "acks=1", "compression.type=gzip",
      "compression.type=snappy", "compression.type=lz4", "compression.type=zstd", "acks=0");
  static final int BATCH = 20;
  static final int COUNT = SETTINGS.size() * BATCH;
  static final long START = System.currentTimeMillis() - 60_000;
  static String address;
  static String topic;
  static TopicPartition first;

  public static void main(String[] arguments) throws Exception {
    address = arguments[0];
    topic = arguments[1];
    first = new TopicPartition(topic, 0);
    try (Admin admin = Admin.create(config())) {
      var topics = List.of(new NewTopic(topic, Optional.of(2), Optional.empty()));
      admin.createTopics(topics).all().get();
      Throwable duplicate = thrown(() -> admin.createTopics(topics).all().get());
      equal(duplicate.getClass(), TopicExistsException.class);
      equal(admin.describeCluster().nodes().get().isEmpty(), false);
      produce();
      consume();
      String strategy = "partition.assignment.strategy=";
      rebalance(admin, "classic", strategy + RangeAssignor.class.getName(), "range");
      rebalance(admin, "classic", strategy + CooperativeStickyAssignor.class.getName(), "cooperative-sticky");
      rebalance(admin, "consumer", "group.remote.assignor=uniform", "uniform");
      continueAfterTimeout();
      admin.deleteTopics(List.of(topic)).all().get();
    }
    System.out.println("passed");
  }

  static String value(long offset) {
    return offset % 5 == 0 ? null : offset + "x".repeat(300);
  }

  static void produce() throws Exception {
    long offset = 0;
    for (String setting : SETTINGS) {
      var text = new StringSerializer();
      try (var producer = new KafkaProducer<>(config(setting), text, text)) {
        for (int i = 0; i < BATCH; i++) {
          var record = new ProducerRecord<>(topic, 0, START + offset, "", value(offset));
          record.headers().add("h", null).add("h", new byte[] {1});
          var sent = producer.send(record);
          if (i == BATCH - 1) {
            equal(sent.get().offset(), setting.equals("acks=0") ? -1 : offset);
          }
          offset++;
        }
      }
    }
  }

  static void consume() throws Exception {
    try (var consumer = consumer("auto.offset.reset=none")) {
      consumer.assign(List.of(first));
      consumer.seekToBeginning(List.of(first));
      long offset = 0;
      while (offset < COUNT) {
        for (var record : consumer.poll(POLL)) {
          equal(record.offset(), offset);
          equal(record.timestamp(), START + offset);
          equal(record.key(), "");
          equal(record.value(), value(offset));
          equal(record.headers().toArray()[0].value(), null);
          equal(record.headers().lastHeader("h").value()[0], (byte) 1);
          offset++;
        }
      }
      equal(consumer.offsetsForTimes(Map.of(first, START + 45)).get(first).offset(), 45L);
      equal(consumer.offsetsForTimes(Map.of(first, START + COUNT)).get(first), null);
      consumer.seek(first, COUNT + 1);
      Throwable pastEnd = thrown(() -> consumer.poll(Duration.ofMinutes(2)));
      equal(pastEnd.getClass(), OffsetOutOfRangeException.class);
    }
  }

  static void rebalance(Admin admin, String type, String assignor, String protocol) throws Exception {
    String group = topic + "." + protocol;
    String[] settings = {"group.id=" + group, "auto.offset.reset=earliest",
        "group.protocol=" + type, assignor};
    try (var a = consumer(settings); var b = consumer(settings)) {
      a.subscribe(List.of(topic));
      int received = 0;
      while (received < COUNT) {
        received += a.poll(POLL).count();
      }
      a.commitSync();
      if (type.equals("consumer")) {
        b.subscribe(new SubscriptionPattern(topic + "|other"));
      } else {
        b.subscribe(List.of(topic));
      }
      while (a.assignment().size() != 1 || b.assignment().size() != 1) {
        equal(a.poll(POLL).count() + b.poll(POLL).count(), 0);
      }
      equal(Collections.disjoint(a.assignment(), b.assignment()), true);
      var described = admin.describeConsumerGroups(List.of(group)).all().get().get(group);
      equal(described.partitionAssignor(), protocol);
      equal(described.members().size(), 2);
    }
    var offsets = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
    equal(offsets.get(first).offset(), (long) COUNT);
    admin.deleteConsumerGroups(List.of(group)).all().get();
  }

  static void continueAfterTimeout() throws Exception {
    var text = new StringSerializer();
    var settings = config("transactional.id=" + topic, "transaction.timeout.ms=1000");
    try (var producer = new KafkaProducer<>(settings, text, text); var consumer = consumer("isolation.level=read_committed")) {
      var second = List.of(new TopicPartition(topic, 1));
      consumer.assign(second);
      consumer.seekToBeginning(second);
      producer.initTransactions();
      for (long end = 2; end <= 4; end += 2) {
        producer.beginTransaction();
        equal(producer.send(new ProducerRecord<>(topic, 1, "", "late")).get().offset(), end - 2);
        while (consumer.position(second.get(0)) < end) { // until the marker
          equal(consumer.poll(POLL).count(), 0);
        }
        producer.abortTransaction();
      }
    }
  }

  static KafkaConsumer<String, String> consumer(String... settings) {
    var text = new StringDeserializer();
    return new KafkaConsumer<>(config(settings), text, text);
  }

  static Map<String, Object> config(String... settings) {
    var config = new HashMap<String, Object>(Map.of("bootstrap.servers", address));
    for (String setting : settings) {
      config.put(setting.split("=")[0], setting.split("=")[1]);
    }
    return config;
  }

  static Throwable thrown(Callable<?> action) {
    try {
      action.call();
    } catch (ExecutionException e) {
      return e.getCause();
    } catch (Exception e) {
      return e;
    }
    throw new AssertionError("got no exception");
  }

  static void equal(Object got, Object want) {
    if (!Objects.equals(got, want)) {
      throw new AssertionError("got " + got + ", want " + want);
    }
  }
}
