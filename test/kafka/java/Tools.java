import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.InputStreamReader;
import java.lang.reflect.InvocationTargetException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.utils.internals.Exit;

/** Runs one Kafka tool for each line of standard input, and prints a NUL after each output. */
public class Tools {
  static final Map<String, String> CLASSES = Map.ofEntries(
      Map.entry("topics", "org.apache.kafka.tools.TopicCommand"),
      Map.entry("configs", "org.apache.kafka.tools.ConfigCommand"),
      Map.entry("get-offsets", "org.apache.kafka.tools.GetOffsetShell"),
      Map.entry("console-producer", "org.apache.kafka.tools.ConsoleProducer"),
      Map.entry("console-consumer", "org.apache.kafka.tools.consumer.ConsoleConsumer"),
      Map.entry("producer-perf-test", "org.apache.kafka.tools.ProducerPerformance"),
      Map.entry("consumer-perf-test", "org.apache.kafka.tools.ConsumerPerformance"),
      Map.entry("consumer-groups", "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand"),
      Map.entry("acls", "org.apache.kafka.tools.AclCommand"),
      Map.entry("cluster", "org.apache.kafka.tools.ClusterTool"),
      Map.entry("delegation-tokens", "org.apache.kafka.tools.DelegationTokenCommand"),
      Map.entry("features", "org.apache.kafka.tools.FeatureCommand"),
      Map.entry("leader-election", "org.apache.kafka.tools.LeaderElectionCommand"),
      Map.entry("log-dirs", "org.apache.kafka.tools.LogDirsCommand"),
      Map.entry("metadata-quorum", "org.apache.kafka.tools.MetadataQuorumCommand"),
      Map.entry("reassign-partitions", "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"));

  static volatile boolean mayFail;

  public static void main(String[] arguments) throws Exception {
    // The tools exit when they finish, and some close their client only in a shutdown hook.
    var hooks = new ArrayList<Runnable>();
    Exit.setShutdownHookAdder((name, hook) -> hooks.add(hook));
    Exit.setExitProcedure((status, message) -> {
      if (status != 0 && !mayFail) {
        Runtime.getRuntime().halt(status);
      }
    });
    var errors = System.err;
    var script = new BufferedReader(new InputStreamReader(System.in));
    for (String line = script.readLine(); line != null; line = script.readLine()) {
      mayFail = line.startsWith("! ");
      System.setErr(mayFail ? System.out : errors);
      String[] parts = line.substring(mayFail ? 2 : 0).split(" < ");
      String input = parts.length > 1 ? parts[1].replace(';', '\n') : "";
      System.setIn(new ByteArrayInputStream(input.getBytes()));
      var words = new ArrayList<>(List.of(parts[0].split(" ")));
      Class<?> tool = Class.forName(CLASSES.get(words.remove(0)));
      if (words.contains("--producer-props")) {
        words.add("bootstrap.servers=" + arguments[0]);
      } else if (words.contains("ADDRESS")) {
        words.set(words.indexOf("ADDRESS"), arguments[0]);
      } else {
        words.addAll(List.of("--bootstrap-server", arguments[0]));
      }
      try {
        tool.getMethod("main", String[].class).invoke(null, (Object) words.toArray(String[]::new));
      } catch (InvocationTargetException e) {
        if (!mayFail) {
          throw e;
        }
        System.out.println(e.getCause());
      }
      hooks.forEach(Runnable::run);
      hooks.clear();
      System.out.print('\0');
      System.out.flush();
    }
  }
}
