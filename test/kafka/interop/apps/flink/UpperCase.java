import java.util.List;
import java.util.Locale;
import java.util.Map;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * {@code UpperCase BROKER TOPIC earliest|committed GUARANTEE [SETTING=VALUE...]} copies the values of TOPIC to TOPIC-out in
 * upper case.
 */
final class UpperCase {
    private UpperCase() {}

    public static void main(String[] args) throws Exception {
        var broker = args[0];
        var topic = args[1];
        var start = args[2].equals("earliest") ? OffsetsInitializer.earliest() : OffsetsInitializer.committedOffsets();
        var source = KafkaSource.<String>builder()
                .setBootstrapServers(broker)
                .setTopics(topic)
                .setGroupId(topic)
                .setStartingOffsets(start)
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        var sink = KafkaSink.<String>builder()
                .setBootstrapServers(broker)
                .setDeliveryGuarantee(DeliveryGuarantee.valueOf(args[3]))
                .setTransactionalIdPrefix(topic)
                .setRecordSerializer(KafkaRecordSerializationSchema.<String>builder()
                        .setTopic(topic + "-out")
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build())
                .build();
        var settings = Configuration.fromMap(Map.of(
                "execution.checkpointing.interval", "500 ms",
                "restart-strategy.type", "none", // a restart would hide an error
                "rest.bind-address", "127.0.0.1",
                "jobmanager.bind-host", "127.0.0.1",
                "taskmanager.bind-host", "127.0.0.1"));
        for (var setting : List.of(args).subList(4, args.length)) {
            var pair = setting.split("=", 2);
            settings.setString(pair[0], pair[1]);
        }
        var environment = StreamExecutionEnvironment.createLocalEnvironment(2, settings);
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), topic)
                .map(value -> value.toUpperCase(Locale.ROOT))
                .sinkTo(sink);
        environment.execute();
    }
}
