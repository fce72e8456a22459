import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Java clients for all brokers in one JVM, which therefore warms up once. Each input line is a run and prints one JSON object:
 * "produce BOOTSTRAP TOPIC EVENTS_PER_SECOND SECONDS" (rate 0 is flat out) or "read BOOTSTRAP TOPIC EVENTS" (the first starts at the log end).
 */
public final class JavaLoad {
    private static final int EVENT_BYTES = 1000;
    private static final Map<String, KafkaProducer<String, byte[]>> producers = new HashMap<>();
    private static final Map<String, KafkaConsumer<byte[], byte[]>> consumers = new HashMap<>();
    private static final long[] latenciesNs = new long[1 << 22];
    private static byte[][] events;

    public static void main(String[] arguments) throws Exception {
        byte[] file = Files.readAllBytes(Path.of(arguments[0]));
        events = new byte[file.length / EVENT_BYTES][];
        Arrays.setAll(events, index -> Arrays.copyOfRange(file, index * EVENT_BYTES, (index + 1) * EVENT_BYTES));
        System.out.println("ready");
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
            String[] words = input.nextLine().split(" ");
            switch (words[0]) {
                case "produce" -> produce(words[1], words[2], Long.parseLong(words[3]), Double.parseDouble(words[4]));
                case "read" -> read(words[1], words[2], Long.parseLong(words[3]));
                default -> closeClients();
            }
        }
    }

    private static void produce(String bootstrap, String topic, long rate, double seconds) {
        Map<String, Object> settings = Map.of("bootstrap.servers", bootstrap, "acks", "all", "enable.idempotence", true,
                "compression.type", "lz4", "batch.size", 16384, "linger.ms", 5);
        var producer = producers.computeIfAbsent(bootstrap,
                key -> new KafkaProducer<>(settings, new StringSerializer(), new ByteArraySerializer()));
        producer.partitionsFor(topic);
        long start = System.nanoTime();
        int sent = 0;
        while (System.nanoTime() - start < seconds * 1e9) {
            long now = System.nanoTime();
            if (rate > 0 && sent >= (now - start) * rate / 1e9) {
                LockSupport.parkNanos(1_000_000);
                continue;
            }
            int index = sent++;
            producer.send(new ProducerRecord<>(topic, "team-" + index % 100003, events[index % events.length]), (metadata, error) -> {
                if (error != null) {
                    error.printStackTrace();
                    System.exit(1);
                }
                latenciesNs[index % latenciesNs.length] = System.nanoTime() - now;
            });
        }
        producer.flush();
        report(sent, start, Math.min(sent, latenciesNs.length));
    }

    private static void read(String bootstrap, String topic, long count) {
        var consumer = consumers.computeIfAbsent(bootstrap, key -> {
            var created = new KafkaConsumer<>(Map.<String, Object>of("bootstrap.servers", key),
                    new ByteArrayDeserializer(), new ByteArrayDeserializer());
            created.assign(created.partitionsFor(topic).stream().map(info -> new TopicPartition(topic, info.partition())).toList());
            created.assignment().forEach(created::position);
            return created;
        });
        long start = System.nanoTime();
        long received = 0;
        while (received < count) {
            int polled = consumer.poll(Duration.ofMinutes(2)).count();
            if (polled == 0) throw new IllegalStateException("the backlog ended early");
            received += polled;
        }
        report(received, start, 0);
    }

    private static void closeClients() {
        producers.values().forEach(KafkaProducer::close);
        consumers.values().forEach(KafkaConsumer::close);
        producers.clear();
        consumers.clear();
        System.out.println("{}");
    }

    private static void report(long count, long start, int samples) {
        String fields = "\"bytes\": " + count * EVENT_BYTES + ", \"seconds\": " + (System.nanoTime() - start) / 1e9;
        if (samples > 0) {
            Arrays.sort(latenciesNs, 0, samples);
            fields += ", \"p50_ms\": " + latenciesNs[samples / 2] / 1e6 + ", \"p99_ms\": " + latenciesNs[samples * 99 / 100] / 1e6;
        }
        System.out.println("{" + fields + "}");
    }
}
