import java.time.Duration;
import java.util.Map;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.TimeWindows;

/**
 * {@code PageViews BROKER TOPIC STATE_FOLDER GUARANTEE} counts each value of TOPIC in windows of a minute. It writes every
 * new count to TOPIC-out, with the key VALUE@WINDOW_START.
 */
final class PageViews {
    private PageViews() {}

    public static void main(String[] args) {
        var topic = args[1];
        var streams = new KafkaStreams(topology(topic), new StreamsConfig(Map.of(
                "bootstrap.servers", args[0],
                "application.id", topic,
                "state.dir", args[2],
                "processing.guarantee", args[3],
                "session.timeout.ms", 10_000, // the successor of a killed instance waits that long
                "default.key.serde", Serdes.StringSerde.class,
                "default.value.serde", Serdes.StringSerde.class,
                "commit.interval.ms", 500,
                "repartition.purge.interval.ms", 500,
                "statestore.cache.max.bytes", 0))); // a cache would skip counts
        streams.setStateListener((state, previous) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        var leave = CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP);
        Runtime.getRuntime().addShutdownHook(new Thread(() -> streams.close(leave)));
        streams.start();
    }

    private static Topology topology(String topic) {
        var builder = new StreamsBuilder();
        builder.<String, String>stream(topic)
                .groupBy((visitor, page) -> page)
                .windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofMinutes(1), Duration.ofHours(1)))
                .count(Materialized.as("views"))
                .toStream()
                .map((page, count) -> KeyValue.pair(page.key() + "@" + page.window().start(), count.toString()))
                .to(topic + "-out");
        return builder.build();
    }
}
