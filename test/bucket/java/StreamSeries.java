import com.rabbitmq.stream.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicLong;

/** A driver (see largetopic_linux_test.go) for RabbitMQ's stream client, which recovers by itself. */
public class StreamSeries {
  public static void main(String[] args) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error.toString()));
    var uris = Arrays.stream(args[1].split(",")).map(address -> "rabbitmq-stream://" + address).toList();
    var prompt = BackOffDelayPolicy.fixed(Duration.ofSeconds(1));
    var env = Environment.builder().uris(uris).recoveryBackOffDelayPolicy(prompt).topologyUpdateBackOffDelayPolicy(prompt).build();
    int count = Integer.parseInt(args[2]);
    if (args[0].equals("write")) write(env, count, "large-" + args[3]);
    else read(env, count);
    System.exit(0);
  }

  static byte[] body(String stream, long offset) {
    return String.format("%-20s%12d", stream, offset).repeat(2048).getBytes();
  }

  static void pause() throws Exception {
    System.out.println("paused");
    System.in.read();
  }

  static void fail(String reason) {
    System.out.println(reason);
    Runtime.getRuntime().halt(1);
  }

  static void write(Environment env, int count, String stream) throws Exception {
    var producer = declare(env, stream);
    var pending = new ArrayDeque<Future<Short>>();
    for (int n = 0; n < count; n++) {
      if (n == count / 2) pause();
      pending.add(send(producer, producer.messageBuilder().publishingId(n).addData(body(stream, n)).build()));
      while (pending.size() > Math.min(64, count - n - 1)) {
        short code = pending.remove().get();
        if (code != Constants.RESPONSE_CODE_OK) fail("a publish has failed with code " + code);
      }
    }
  }

  static Producer declare(Environment env, String stream) throws Exception {
    while (true) {
      try {
        // The name makes the broker drop what the client repeats after a failover.
        return env.producerBuilder().stream(stream).name("writer").confirmTimeout(Duration.ZERO).build();
      } catch (StreamException e) {
        if (e.getCode() != Constants.RESPONSE_CODE_PRECONDITION_FAILED) throw e;
        Thread.sleep(100); // the broker refuses new publishers during a disk alarm
      }
    }
  }

  static Future<Short> send(Producer producer, Message m) throws Exception {
    while (true) {
      var code = new CompletableFuture<Short>();
      producer.send(m, status -> code.complete(status.getCode()));
      if (!code.isDone() || code.get() != Constants.CODE_PRODUCER_NOT_AVAILABLE) return code;
      Thread.sleep(100); // the client refuses messages while it reconnects
    }
  }

  static void read(Environment env, int count) throws Exception {
    var started = new CountDownLatch(1);
    var resumed = new CompletableFuture<Void>();
    var remaining = new CountDownLatch(3 * count);
    for (String stream : List.of("large-0", "large-1", "large-2")) {
      var next = new AtomicLong();
      env.consumerBuilder().stream(stream).subscriptionListener(subscription -> {
        System.out.println("subscribed");
        subscription.offsetSpecification(OffsetSpecification.offset(next.get()));
      }).messageHandler((context, m) -> {
        long want = next.getAndIncrement();
        if (context.offset() != want || !Arrays.equals(m.getBodyAsBinary(), body(stream, want))) {
          fail("got offset " + context.offset() + " of " + stream + ", want the body of offset " + want);
        }
        started.countDown();
        resumed.join();
        remaining.countDown();
      }).build();
    }
    started.await();
    pause();
    resumed.complete(null);
    remaining.await();
  }
}
