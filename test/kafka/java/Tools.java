import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.utils.Exit;

/** Runs one Kafka tool for each line of standard input, and prints a NUL after each output. */
public class Tools {
  static final Map<String, String> CLASSES = Map.of(
      "topics", "org.apache.kafka.tools.TopicCommand",
      "configs", "kafka.admin.ConfigCommand",
      "get-offsets", "org.apache.kafka.tools.GetOffsetShell",
      "console-producer", "org.apache.kafka.tools.ConsoleProducer",
      "console-consumer", "org.apache.kafka.tools.consumer.ConsoleConsumer",
      "producer-perf-test", "org.apache.kafka.tools.ProducerPerformance",
      "consumer-perf-test", "org.apache.kafka.tools.ConsumerPerformance",
      "consumer-groups", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand");

  public static void main(String[] arguments) throws Exception {
    // The tools exit when they finish, and some close their client only in a shutdown hook.
    var hooks = new ArrayList<Runnable>();
    Exit.setShutdownHookAdder((name, hook) -> hooks.add(hook));
    Exit.setExitProcedure((status, message) -> {
      if (status != 0) {
        Runtime.getRuntime().halt(status);
      }
    });
    var script = new BufferedReader(new InputStreamReader(System.in));
    for (String line = script.readLine(); line != null; line = script.readLine()) {
      String[] parts = line.split(" < ");
      String input = parts.length > 1 ? parts[1].replace(';', '\n') : "";
      System.setIn(new ByteArrayInputStream(input.getBytes()));
      var words = new ArrayList<>(List.of(parts[0].split(" ")));
      Class<?> tool = Class.forName(CLASSES.get(words.remove(0)));
      if (words.contains("--producer-props")) {
        words.add("bootstrap.servers=" + arguments[0]);
      } else {
        words.addAll(List.of("--bootstrap-server", arguments[0]));
      }
      tool.getMethod("main", String[].class).invoke(null, (Object) words.toArray(String[]::new));
      hooks.forEach(Runnable::run);
      hooks.clear();
      System.out.print('\0');
      System.out.flush();
    }
  }
}
