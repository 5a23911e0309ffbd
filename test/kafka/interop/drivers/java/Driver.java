import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.security.plain.PlainLoginModule;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The driver of Apache Kafka's Java client. ../../README.md describes its arguments and lines. */
public final class Driver {
    private final Map<String, String> options = new HashMap<>();
    private final String topic;

    private Driver(List<String> args) {
        for (String arg : args) {
            String[] pair = arg.split("=", 2);
            options.put(pair[0], pair[1]);
        }
        topic = options.get("topic");
    }

    public static void main(String[] args) throws IOException, ExecutionException, InterruptedException {
        var driver = new Driver(List.of(args).subList(1, args.length));
        switch (args[0]) {
            case "produce" -> driver.produce();
            case "consume" -> driver.consume();
            case "search" -> driver.search();
            case "transact" -> driver.transact();
            case "cooperate" -> driver.cooperate();
            default -> throw new IllegalArgumentException("unknown command " + args[0]);
        }
    }

    private Map<String, Object> settings(Map<String, String> more) {
        var settings = new HashMap<String, Object>();
        settings.put("bootstrap.servers", options.get("broker"));
        if (options.containsKey("ca")) {
            settings.put("security.protocol", "SSL");
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", options.get("ca"));
        }
        if (options.containsKey("token")) {
            settings.put("security.protocol", "SASL_SSL");
            settings.put("sasl.mechanism", "PLAIN");
            settings.put("sasl.jaas.config", "%s required username=\"anyone\" password=\"%s\";"
                    .formatted(PlainLoginModule.class.getName(), options.get("token")));
        }
        options.forEach((name, value) -> {
            if (name.contains(".")) {
                settings.put(name, value);
            }
        });
        settings.putAll(more);
        return settings;
    }

    KafkaProducer<byte[], byte[]> newProducer(Map<String, String> more) {
        return new KafkaProducer<>(settings(more), new ByteArraySerializer(), new ByteArraySerializer());
    }

    KafkaConsumer<byte[], byte[]> newConsumer(Map<String, String> more) {
        return new KafkaConsumer<>(settings(more), new ByteArrayDeserializer(), new ByteArrayDeserializer());
    }

    private void produce() throws IOException, ExecutionException, InterruptedException {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var results = new ArrayList<Future<RecordMetadata>>();
        try (var producer = newProducer(Map.of("compression.type", options.getOrDefault("codec", "none")))) {
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                if (line.isEmpty()) {
                    producer.flush();
                } else {
                    results.add(producer.send(parse(line)));
                }
            }
        }
        for (var result : results) {
            result.get();
        }
    }

    private void consume() {
        try (var consumer = newConsumer(Map.of("group.id", options.get("group"), "auto.offset.reset", "earliest"))) {
            consumer.subscribe(List.of(topic));
            int left = Integer.parseInt(options.get("count"));
            while (left > 0) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    System.out.println(format(record));
                    left--;
                }
            }
        }
    }

    private void search() {
        var partition = new TopicPartition(topic, 0);
        try (var consumer = newConsumer(Map.of())) {
            for (String time : options.get("times").split(",")) {
                var found = consumer.offsetsForTimes(Map.of(partition, Long.parseLong(time))).get(partition);
                System.out.println(found == null ? -1 : found.offset());
            }
        }
    }

    private void transact() throws IOException, ExecutionException, InterruptedException {
        var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        try (var producer = newProducer(Map.of("transactional.id", topic)); var consumer = newConsumer(Map.of("group.id", topic))) {
            producer.initTransactions();
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                String[] step = line.split(" ");
                switch (step[0]) {
                    case "begin" -> producer.beginTransaction();
                    case "send" -> send(producer, step[1]);
                    case "fail" -> sendInVain(producer, step[1]);
                    case "offset" -> producer.sendOffsetsToTransaction(
                            Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(Long.parseLong(step[1]))), consumer.groupMetadata());
                    case "commit" -> producer.commitTransaction();
                    default -> producer.abortTransaction();
                }
                System.out.println("ok");
            }
        }
    }

    private void send(KafkaProducer<byte[], byte[]> producer, String value) throws ExecutionException, InterruptedException {
        producer.send(new ProducerRecord<>(topic, value.getBytes(StandardCharsets.UTF_8))).get();
    }

    private void sendInVain(KafkaProducer<byte[], byte[]> producer, String value) throws InterruptedException {
        try {
            send(producer, value);
        } catch (ExecutionException expected) {
            return;
        }
        throw new IllegalStateException("the broker has accepted " + value);
    }

    private void cooperate() {
        try (var group = new CooperativeGroup(this, topic)) {
            group.join(options.get("broker"));
            group.join(options.get("other"));
            group.join(options.get("broker"));
            group.removeLeader();
        }
    }

    private ProducerRecord<byte[], byte[]> parse(String line) {
        String[] fields = line.split(",", -1);
        var record = new ProducerRecord<>(topic, null, Long.valueOf(fields[2]), decode(fields[3]), decode(fields[4]));
        for (int i = 5; i < fields.length; i += 2) {
            record.headers().add(fields[i], decode(fields[i + 1]));
        }
        return record;
    }

    private static String format(ConsumerRecord<byte[], byte[]> record) {
        var line = new StringBuilder("%s,%s,%s,%s,%s".formatted(
                record.partition(), record.offset(), record.timestamp(), encode(record.key()), encode(record.value())));
        for (var header : record.headers()) {
            line.append(",%s,%s".formatted(header.key(), encode(header.value())));
        }
        return line.toString();
    }

    private static byte[] decode(String field) {
        return field.equals("-") ? null : HexFormat.of().parseHex(field);
    }

    private static String encode(byte[] bytes) {
        return bytes == null ? "-" : HexFormat.of().formatHex(bytes);
    }
}
