import java.io.FileReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;

import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Kafka Streams: repartitions "TEAM TOKENS" by team, adds them up in a RocksDB store, and writes each new total as "TEAM REQUESTS TOKENS".
 *
 * Arguments: a properties file, input, output, a directory. While that directory has a file named like a total that was just written, the
 * stream thread waits, with its transaction open.
 */
public final class Totals {
    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        try (FileReader file = new FileReader(arguments[0])) {
            settings.load(file);
        }
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> totals = builder.stream(arguments[1], Consumed.with(Serdes.String(), Serdes.String()))
            .groupBy((request, usage) -> usage.split(" ")[0], Grouped.with("teams", Serdes.String(), Serdes.String()))
            .aggregate(() -> "- 0 0", Totals::add, Materialized.with(Serdes.String(), Serdes.String()))
            .toStream();
        totals.to(arguments[2], Produced.with(Serdes.String(), Serdes.String()));
        totals.foreach((team, total) -> {
            while (Files.exists(Path.of(arguments[3], total))) {
                LockSupport.parkNanos(50_000_000);
            }
        });

        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }

    private static String add(String team, String usage, String total) {
        String[] before = total.split(" ");
        return team + " " + (Long.parseLong(before[1]) + 1) + " " + (Long.parseLong(before[2]) + Long.parseLong(usage.split(" ")[1]));
    }
}
