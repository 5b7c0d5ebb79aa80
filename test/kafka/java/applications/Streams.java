import java.nio.file.Files;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RemoveMembersFromConsumerGroupOptions;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.InvalidStateStoreException;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.QueryableStoreTypes;

/**
 * Runs a word count and a windowed join with both processing guarantees, and otherwise default
 * settings. Each application is replaced halfway by an instance without local state, which must
 * restore it from the changelog. The test that runs this enforces the timeout.
 */
public class Streams {
  static final int PARTITIONS = 2;
  static final String EXACTLY_ONCE = "exactly_once_v2";
  static String address;
  static Admin admin;
  static KafkaProducer<String, String> producer;

  final String id;
  final String guarantee;

  Streams(String name, String guarantee) {
    this.id = name + "-" + guarantee.replace('_', '-');
    this.guarantee = guarantee;
  }

  public static void main(String[] arguments) throws Exception {
    address = arguments[0];
    Map<String, Object> settings = Map.of("bootstrap.servers", address);
    admin = Admin.create(settings);
    producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    var done = new CountDownLatch(4);
    for (String guarantee : List.of("at_least_once", EXACTLY_ONCE)) {
      spawn(new Streams("count", guarantee)::countWords, done);
      spawn(new Streams("join", guarantee)::joinWindows, done);
    }
    done.await();
    System.out.println("passed");
    Runtime.getRuntime().halt(0);
  }

  interface Scenario {
    void run() throws Exception;
  }

  static void spawn(Scenario scenario, CountDownLatch done) {
    new Thread(() -> {
      try {
        scenario.run();
        done.countDown();
      } catch (Throwable e) {
        fail(e);
      }
    }).start();
  }

  static void fail(Throwable e) {
    e.printStackTrace();
    Runtime.getRuntime().halt(1);
  }

  void countWords() throws Exception {
    createTopics("lines", "output");
    var builder = new StreamsBuilder();
    builder.<String, String>stream(id + "-lines")
        .flatMapValues(line -> List.of(line.split(" ")))
        .groupBy((key, word) -> word)
        .count(Materialized.as("counts"))
        .toStream()
        .mapValues(count -> count.toString())
        .to(id + "-output");

    var want = new TreeMap<String, Long>();
    sendLines(want, "to be or not to be");
    KafkaStreams first = start(builder);
    await(() -> want.equals(storedCounts(first)));
    stop(first);
    equal(publishedCounts(), want);

    sendLines(want, "be quick or be dead");
    KafkaStreams second = start(builder);
    await(() -> want.equals(storedCounts(second)));
    if (guarantee.equals(EXACTLY_ONCE)) { // the other mode commits too rarely to wait for this
      var repartitioned = new TopicPartition(id + "-counts-repartition", 0);
      var earliest = Map.of(repartitioned, OffsetSpec.earliest());
      await(() -> admin.listOffsets(earliest).partitionResult(repartitioned).get().offset() > 0);
    }
    stop(second);
    equal(publishedCounts(), want);
  }

  void sendLines(Map<String, Long> counts, String line) {
    for (int i = 0; i < 500; i++) {
      send("lines", "key" + i, line, null);
      for (String word : line.split(" ")) {
        counts.merge(word, 1L, Long::sum);
      }
    }
    producer.flush();
  }

  /** Returns null while the store is being assigned or restored. */
  static Map<String, Long> storedCounts(KafkaStreams streams) {
    var type = QueryableStoreTypes.<String, Long>keyValueStore();
    try (var entries = streams.store(StoreQueryParameters.fromNameAndType("counts", type)).all()) {
      var counts = new HashMap<String, Long>();
      entries.forEachRemaining(entry -> counts.put(entry.key, entry.value));
      return counts;
    } catch (InvalidStateStoreException e) {
      return null;
    }
  }

  Map<String, Long> publishedCounts() {
    var counts = new TreeMap<String, Long>();
    for (var record : output()) {
      long count = Long.parseLong(record.value());
      Long previous = counts.put(record.key(), count);
      if (previous != null && previous >= count) {
        throw new AssertionError(id + ": " + record + " follows the count " + previous);
      }
    }
    return counts;
  }

  void joinWindows() throws Exception {
    createTopics("orders", "payments", "output");
    var seen = new Semaphore(0);
    var builder = new StreamsBuilder();
    KStream<String, String> orders = builder.stream(id + "-orders");
    KStream<String, String> payments = builder.stream(id + "-payments");
    var window = JoinWindows.ofTimeDifferenceAndGrace(Duration.ofSeconds(10), Duration.ofMinutes(5));
    orders.peek((key, value) -> seen.release())
        .join(payments.peek((key, value) -> seen.release()), (order, payment) -> order + "+" + payment, window)
        .to(id + "-output");

    final int count = 200;
    long start = System.currentTimeMillis() - 60_000;
    for (int i = 0; i < count; i++) {
      send("orders", "key" + i, "order" + i, start);
    }
    KafkaStreams first = start(builder);
    seen.acquire(count);
    stop(first);

    var want = new ArrayList<String>();
    for (int i = 0; i < count; i++) {
      boolean inWindow = i % 2 == 0;
      send("payments", "key" + i, "payment" + i, start + (inWindow ? 10_000 : 10_001));
      if (inWindow) {
        want.add("order" + i + "+payment" + i);
      }
    }
    KafkaStreams second = start(builder);
    seen.acquire(count);
    stop(second);
    equal(output().stream().map(ConsumerRecord::value).sorted().toList(), want.stream().sorted().toList());
  }

  void createTopics(String... names) throws Exception {
    for (String name : names) {
      admin.createTopics(List.of(new NewTopic(id + "-" + name, PARTITIONS, (short) 1))).all().get();
    }
  }

  void send(String topic, String key, String value, Long timestamp) {
    producer.send(new ProducerRecord<>(id + "-" + topic, null, timestamp, key, value), (metadata, e) -> {
      if (e != null) {
        fail(e);
      }
    });
  }

  KafkaStreams start(StreamsBuilder builder) throws Exception {
    var settings = new Properties();
    settings.put("bootstrap.servers", address);
    settings.put("application.id", id);
    settings.put("processing.guarantee", guarantee);
    settings.put("state.dir", Files.createTempDirectory(id).toString());
    settings.put("default.key.serde", Serdes.StringSerde.class);
    settings.put("default.value.serde", Serdes.StringSerde.class);
    var streams = new KafkaStreams(builder.build(), settings);
    streams.setUncaughtExceptionHandler(e -> {
      fail(e);
      return null;
    });
    streams.start();
    return streams;
  }

  /** Commits and closes. Kafka Streams stays in its group, which would delay the next instance. */
  void stop(KafkaStreams streams) throws Exception {
    streams.close();
    admin.removeMembersFromConsumerGroup(id, new RemoveMembersFromConsumerGroupOptions()).all().get();
  }

  /** Returns all committed records of the output topic. */
  List<ConsumerRecord<String, String>> output() {
    Map<String, Object> settings = Map.of("bootstrap.servers", address, "auto.offset.reset", "earliest",
        "isolation.level", "read_committed");
    var records = new ArrayList<ConsumerRecord<String, String>>();
    var ends = new HashMap<TopicPartition, OffsetSpec>();
    for (int i = 0; i < PARTITIONS; i++) {
      ends.put(new TopicPartition(id + "-output", i), OffsetSpec.latest());
    }
    try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
      consumer.assign(ends.keySet());
      // These offsets include a transaction whose markers Kafka is still writing.
      var listed = admin.listOffsets(ends).all().toCompletionStage().toCompletableFuture().join();
      while (listed.entrySet().stream().anyMatch(end -> consumer.position(end.getKey()) < end.getValue().offset())) {
        consumer.poll(Duration.ofMillis(100)).forEach(records::add);
      }
    }
    return records;
  }

  static void await(Callable<Boolean> condition) throws Exception {
    while (!condition.call()) {
      TimeUnit.MILLISECONDS.sleep(200);
    }
  }

  void equal(Object got, Object want) {
    if (!got.equals(want)) {
      throw new AssertionError(id + ": got " + got + ", want " + want);
    }
  }
}
