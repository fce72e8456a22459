import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Share consumers with default settings, which accept every record. Arguments: BOOTSTRAP TOPIC CONSUMERS; the group has the topic's name.
 * Each input line is a number: they consume until the broker has confirmed so many records in all, and one JSON object is printed.
 */
public final class ShareLoad {
    private static final int EVENT_BYTES = 1000;
    private static final AtomicLong confirmed = new AtomicLong();
    private static final List<KafkaShareConsumer<byte[], byte[]>> consumers = new ArrayList<>();

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        join(arguments[0], arguments[1], Integer.parseInt(arguments[2]));
        System.out.println("ready");
        for (Scanner input = new Scanner(System.in); input.hasNextLong(); ) {
            consume(input.nextLong());
        }
    }

    private static void join(String bootstrap, String topic, int count) throws Exception {
        while (consumers.size() < count) {
            // They do not poll while another broker is measured.
            Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "group.id", topic,
                    "max.poll.interval.ms", 3_600_000, "connections.max.idle.ms", 3_600_000);
            var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
            consumer.setAcknowledgementCommitCallback((offsets, error) -> {
                if (error != null) fail(error);
                offsets.values().forEach(some -> confirmed.addAndGet(some.size()));
            });
            consumer.subscribe(List.of(topic));
            consumers.add(consumer);
        }
        try (var admin = Admin.create(Map.of("bootstrap.servers", bootstrap))) {
            for (long assigned = 0; assigned < count; ) {
                consumers.forEach(consumer -> consumer.poll(Duration.ofMillis(50)));
                var described = admin.describeShareGroups(List.of(topic)).describedGroups().get(topic).toCompletionStage();
                assigned = described.handle((group, missing) -> group == null ? 0L : group.members().stream()
                        .filter(member -> member.memberEpoch() == group.groupEpoch() && !member.assignment().topicPartitions().isEmpty())
                        .count()).toCompletableFuture().get();
            }
        }
    }

    private static void consume(long total) throws InterruptedException {
        long before = confirmed.get(), start = System.nanoTime();
        var threads = consumers.stream().map(consumer -> new Thread(() -> {
            while (confirmed.get() < total) {
                consumer.poll(Duration.ofMillis(10));
                if (System.nanoTime() - start > 120e9) throw new IllegalStateException("the backlog ended early");
            }
        })).toList();
        threads.forEach(Thread::start);
        for (Thread thread : threads) thread.join();
        double seconds = (System.nanoTime() - start) / 1e9;
        long count = confirmed.get() - before;
        System.out.println("{\"bytes\": " + count * EVENT_BYTES + ", \"seconds\": " + seconds + ", \"records_per_second\": " + count / seconds + "}");
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        System.exit(1);
    }
}
