import com.rabbitmq.stream.*;
import com.rabbitmq.stream.compression.Compression;
import java.util.*;
import java.util.concurrent.*;
import java.util.function.BooleanSupplier;

/** Runs RabbitMQ's Java stream client against the broker whose URI is the only argument. */
public class Scenarios {
  static Environment env;

  public static void main(String[] args) {
    try {
      env = Environment.builder().uri(args[0]).build();
      offsets(create("java-offsets"));
      deduplication(create("java-deduplication"));
      compression(create("java-compression"));
      filters(create("java-filters"));
      singleActive(create("java-single-active"));
      superStream("java-super");
      System.out.println("all scenarios passed");
      System.exit(0);
    } catch (Throwable e) {
      e.printStackTrace();
      System.exit(1);
    }
  }

  static String create(String name) {
    env.streamCreator().stream(name).maxAge(java.time.Duration.ofHours(1)).create();
    return name;
  }

  static void equal(Object got, Object want) {
    if (!want.equals(got)) throw new AssertionError("got " + got + ", want " + want);
  }

  static void await(BooleanSupplier condition) throws InterruptedException {
    for (int i = 0; i < 3000 && !condition.getAsBoolean(); i++) Thread.sleep(10);
    equal(condition.getAsBoolean(), true);
  }

  static String body(Message m) {
    return new String(m.getBodyAsBinary());
  }

  /** Publishes the words with the IDs 0, 1 and so on, and waits for the confirms. */
  static void send(ProducerBuilder builder, String words) throws InterruptedException {
    try (Producer p = builder.build()) {
      BlockingQueue<Boolean> confirms = new LinkedBlockingQueue<>();
      long id = 0;
      for (String word : words.split(" ")) {
        Message m = p.messageBuilder().publishingId(id++).addData(word.getBytes()).build();
        p.send(m, status -> confirms.add(status.isConfirmed()));
      }
      while (id-- > 0) equal(confirms.poll(30, TimeUnit.SECONDS), true);
    }
  }

  static ProducerBuilder to(String stream) {
    return env.producerBuilder().stream(stream);
  }

  static ConsumerBuilder from(String stream) {
    return env.consumerBuilder().stream(stream).offset(OffsetSpecification.first());
  }

  static class Reader {
    final BlockingQueue<String> got = new LinkedBlockingQueue<>();
    final Consumer consumer;

    Reader(ConsumerBuilder builder) {
      consumer = builder.messageHandler((context, m) -> got.add(body(m))).build();
    }

    Consumer expect(String words) throws InterruptedException {
      for (String word : words.split(" ")) equal(got.poll(30, TimeUnit.SECONDS), word);
      return consumer;
    }
  }

  static void offsets(String s) throws InterruptedException {
    send(to(s), "a b c");
    Reader live = new Reader(from(s).offset(OffsetSpecification.next()));
    send(to(s), "d");
    live.expect("d").close();
    new Reader(from(s).offset(OffsetSpecification.offset(1))).expect("b c d").close();
    new Reader(from(s).offset(OffsetSpecification.last())).expect("d").close();
    new Reader(from(s).offset(OffsetSpecification.timestamp(1))).expect("a b c d").close();
    equal(env.queryStreamStats(s).committedChunkId(), 3L);
    env.deleteStream(s);
    equal(env.streamExists(s), false);
  }

  static void deduplication(String s) throws InterruptedException {
    send(to(s).name("p"), "a b");
    send(to(s).name("p"), "duplicate duplicate c");
    new Reader(from(s)).expect("a b c").close();
    equal(to(s).name("p").build().getLastPublishingId(), 2L);
  }

  static void compression(String s) throws InterruptedException {
    Reader reader = new Reader(from(s));
    for (Compression codec : Compression.values()) {
      String words = (codec + " ").repeat(500);
      send(to(s).subEntrySize(50).compression(codec), words);
      reader.expect(words);
    }
  }

  static void filters(String s) throws InterruptedException {
    send(to(s).filterValue(Scenarios::body), "red red");
    send(to(s).filterValue(Scenarios::body), "blue");
    new Reader(from(s).filter().values("blue").postFilter(m -> true).builder()).expect("blue");
  }

  static ConsumerBuilder member(ConsumerBuilder builder) {
    return builder.name("group").singleActiveConsumer().manualTrackingStrategy().builder();
  }

  static void singleActive(String s) throws InterruptedException {
    Reader first = new Reader(member(from(s))), second = new Reader(member(from(s)));
    send(to(s), "a b");
    send(to(s), "c"); // a new chunk: after a handover, the client does not skip within one
    first.expect("a b c").store(1);
    await(() -> {
      try {
        return first.consumer.storedOffset() == 1;
      } catch (NoOffsetException e) {
        return false;
      }
    });
    equal(second.got.size(), 0);
    first.consumer.close();
    second.expect("c").close();
  }

  /** Two members share two partitions, and the first gets both when the second leaves. */
  static void superStream(String s) throws InterruptedException {
    env.streamCreator().name(s).superStream().bindingKeys("us", "eu").creator().create();
    List<Reader> readers = new ArrayList<>();
    Set<String> active = ConcurrentHashMap.newKeySet();
    for (String name : List.of("1:", "2:")) {
      readers.add(new Reader(env.consumerBuilder().superStream(s).name("group").singleActiveConsumer()
          .noTrackingStrategy().consumerUpdateListener(context -> {
            if (context.isActive()) active.add(name + context.stream());
            else active.remove(name + context.stream());
            return OffsetSpecification.first();
          })));
      await(() -> active.equals(Set.of("1:" + s + "-us", name + s + "-eu")));
    }
    send(env.producerBuilder().superStream(s).routing(Scenarios::body).key().producerBuilder(), "eu us");
    readers.get(0).expect("us");
    readers.get(1).expect("eu").close();
    readers.get(0).expect("eu").close();
    env.deleteSuperStream(s);
    equal(env.streamExists(s + "-us"), false);
  }
}
