import java.util.List;
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.ListState;
import org.apache.flink.api.common.state.ListStateDescriptor;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.connector.source.util.ratelimit.RateLimiterStrategy;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.datagen.source.DataGeneratorSource;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.state.StateInitializationContext;
import org.apache.flink.runtime.state.StateSnapshotContext;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.operators.AbstractStreamOperator;
import org.apache.flink.streaming.api.operators.OneInputStreamOperator;
import org.apache.flink.streaming.runtime.streamrecord.StreamRecord;

/**
 * Writes numbered records from two subtasks through an exactly-once KafkaSink.
 *
 * <p>Arguments: bootstrap servers, topic, naming strategy, checkpoint directory, and optionally a
 * checkpoint to restore. The input line "stop" commits all records and ends the job. The line
 * "hold" blocks subtask 0 between a checkpoint and the commit of its transaction.
 */
public class Job {
    static volatile boolean hold;
    static volatile long heldCheckpoint = -1;

    public static void main(String[] args) throws Exception {
        var config = new Configuration();
        for (var key : List.of("jobmanager.bind-host", "jobmanager.rpc.address", "taskmanager.bind-host",
                "taskmanager.host", "rest.bind-address", "rest.address")) {
            config.setString(key, "127.0.0.1");
        }
        config.setString("restart-strategy.type", "none"); // a restart would hide the sink's errors
        config.setString("execution.checkpointing.interval", "300ms");
        config.setString("execution.checkpointing.dir", "file://" + args[3]);
        if (args.length > 4) {
            config.setString("execution.state-recovery.path", "file://" + args[4]);
        }
        var sink = KafkaSink.<String>builder()
            .setBootstrapServers(args[0])
            .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                .setTopic(args[1])
                .setKeySerializationSchema(new SimpleStringSchema())
                .setValueSerializationSchema(new SimpleStringSchema())
                .build())
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix(args[1])
            .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(args[2]))
            .build();
        var ticks = new DataGeneratorSource<>(n -> n, Long.MAX_VALUE, RateLimiterStrategy.perSecond(1000), Types.LONG);

        var env = StreamExecutionEnvironment.createLocalEnvironment(2, config);
        env.fromSource(ticks, WatermarkStrategy.noWatermarks(), "ticks")
            .transform("number", Types.STRING, new Numbering())
            .sinkTo(sink);
        var job = env.executeAsync();
        job.getJobExecutionResult().whenCompleteAsync((result, error) -> {
            if (error != null) {
                error.printStackTrace();
            }
            System.exit(error == null ? 0 : 1);
        });
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            switch (input.nextLine()) {
                case "hold" -> hold = true;
                case "stop" -> job.stopWithSavepoint(true, "file://" + args[3], SavepointFormatType.CANONICAL);
            }
        }
    }

    /** Emits "subtask-number". It is chained to the sink, so it shares the committer's thread. */
    static class Numbering extends AbstractStreamOperator<String> implements OneInputStreamOperator<Long, String> {
        transient ListState<Long> state;
        int subtask;
        long count;
        boolean wroteSinceCheckpoint;

        @Override
        public void initializeState(StateInitializationContext context) throws Exception {
            subtask = getRuntimeContext().getTaskInfo().getIndexOfThisSubtask();
            state = context.getOperatorStateStore().getListState(new ListStateDescriptor<>("count", Types.LONG));
            state.get().forEach(saved -> count = saved);
            context.getRestoredCheckpointId().ifPresent(id -> System.out.println("restored checkpoint " + id));
        }

        @Override
        public void processElement(StreamRecord<Long> tick) {
            output.collect(new StreamRecord<>(subtask + "-" + count++));
            wroteSinceCheckpoint = true;
        }

        @Override
        public void snapshotState(StateSnapshotContext context) throws Exception {
            state.update(List.of(count));
            if (hold && subtask == 0 && wroteSinceCheckpoint) {
                heldCheckpoint = context.getCheckpointId();
                // This mail precedes the notification that makes the committer commit.
                getContainingTask().getMailboxExecutorFactory().createExecutor(0)
                    .execute(() -> new CountDownLatch(1).await(), "hold");
            }
            wroteSinceCheckpoint = false;
        }

        // Flink notifies a chain from its end, so subtask 1 has committed by now.
        @Override
        public void notifyCheckpointComplete(long id) {
            if (id == heldCheckpoint) {
                System.out.println("holding checkpoint " + id);
            }
        }

        @Override
        public void finish() {
            System.out.println("subtask " + subtask + " wrote " + count);
        }
    }
}
