import java.time.Duration;
import java.util.concurrent.CountDownLatch;

import org.apache.flink.api.common.functions.FlatMapFunction;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.util.Collector;

/**
 * An embedded Flink job: two subtasks write the numbers below a count to an exactly-once KafkaSink.
 *
 * Arguments: bootstrap, topic, count, the sink's naming strategy, a URI for checkpoints, and optionally the checkpoint to restore. Without
 * one, the subtasks stall after their third checkpoint. It then completes, but its transactions are never committed by this process.
 */
public final class Numbers {
    public static void main(String[] arguments) throws Exception {
        Configuration settings = new Configuration();
        settings.setString("execution.checkpointing.dir", arguments[4]);
        settings.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
        settings.setString("restart-strategy.type", "disable");
        settings.setString("rest.bind-address", "127.0.0.1");
        settings.setString("jobmanager.bind-host", "127.0.0.1");
        settings.setString("taskmanager.bind-host", "127.0.0.1");
        if (arguments.length > 5) {
            settings.setString("execution.state-recovery.path", arguments[5]);
        }
        StreamExecutionEnvironment job = StreamExecutionEnvironment.createLocalEnvironment(2, settings);
        job.enableCheckpointing(500);
        KafkaSink<String> sink = KafkaSink.<String>builder()
            .setBootstrapServers(arguments[0])
            .setRecordSerializer(
                KafkaRecordSerializationSchema.builder().setTopic(arguments[1]).setValueSerializationSchema(new SimpleStringSchema()).build())
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix(arguments[1])
            .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(arguments[3]))
            // Flink's default of an hour exceeds transaction.max.timeout.ms, as it does with Apache Kafka.
            .setProperty("transaction.timeout.ms", String.valueOf(Duration.ofMinutes(10).toMillis()))
            .build();
        job.fromSequence(0, Long.parseLong(arguments[2]) - 1).flatMap(new Stall()).sinkTo(sink);
        job.execute();
    }

    /** Runs on the thread that also commits the sink's transactions, so blocking it holds back the commit. */
    private static final class Stall implements FlatMapFunction<Long, String>, CheckpointedFunction {
        private boolean isRestored;
        private long checkpoint;

        @Override
        public void initializeState(FunctionInitializationContext context) {
            isRestored = context.isRestored();
        }

        @Override
        public void snapshotState(FunctionSnapshotContext context) {
            checkpoint = context.getCheckpointId();
        }

        @Override
        public void flatMap(Long number, Collector<String> output) throws InterruptedException {
            output.collect(number.toString());
            if (isRestored) {
                return;
            }
            if (checkpoint >= 3) {
                System.out.println("stalled after checkpoint " + checkpoint + " at number " + number);
                new CountDownLatch(1).await();
            }
            Thread.sleep(10);
        }
    }
}
