import com.rabbitmq.stream.*;
import java.time.Duration;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;

/** An echo client (see reconnect_test.go) that relies on the Java client's recovery. */
public class Echo {
  public static void main(String[] args) throws Exception {
    BackOffDelayPolicy prompt = BackOffDelayPolicy.fixed(Duration.ofMillis(100));
    Environment env = Environment.builder().host("127.0.0.1").port(Integer.parseInt(args[0]))
        .recoveryBackOffDelayPolicy(prompt).topologyUpdateBackOffDelayPolicy(prompt).build();
    env.consumerBuilder().stream(args[1]).offset(OffsetSpecification.first())
        .messageHandler((context, m) -> System.out.println(new String(m.getBodyAsBinary()))).build();
    Producer producer = env.producerBuilder().stream(args[1]).build();
    for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
      Message m = producer.messageBuilder().addData(lines.nextLine().getBytes()).build();
      while (!send(producer, m)) Thread.sleep(100);
    }
    System.exit(0);
  }

  static boolean send(Producer producer, Message m) throws Exception {
    CompletableFuture<Boolean> confirmed = new CompletableFuture<>();
    producer.send(m, status -> confirmed.complete(status.isConfirmed()));
    return confirmed.get();
  }
}
