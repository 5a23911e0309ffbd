import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/**
 * A group whose members come and go under load, all in one thread. After each change, it prints the number of revoked
 * partitions. It throws if a partition has two owners, or if a record arrives twice.
 */
final class CooperativeGroup implements AutoCloseable {
    private final Driver driver;
    private final String topic;
    private final KafkaProducer<byte[], byte[]> producer;
    private final int partitions;
    private final List<KafkaConsumer<byte[], byte[]>> members = new ArrayList<>();
    private final Set<TopicPartition> owned = new HashSet<>();
    private final Set<Integer> received = new HashSet<>();
    private int sent;
    private int revoked;

    CooperativeGroup(Driver driver, String topic) {
        this.driver = driver;
        this.topic = topic;
        producer = driver.newProducer(Map.of());
        partitions = producer.partitionsFor(topic).size();
    }

    void join(String broker) {
        var member = driver.newConsumer(Map.of(
                "bootstrap.servers", broker,
                "group.id", topic,
                "auto.offset.reset", "earliest",
                "partition.assignment.strategy", CooperativeStickyAssignor.class.getName()));
        member.subscribe(List.of(topic), new Listener(member));
        members.add(member);
        settle();
    }

    void removeLeader() {
        members.remove(0).close();
        settle();
    }

    @Override
    public void close() {
        members.forEach(KafkaConsumer::close);
        producer.close();
    }

    private void settle() {
        do {
            sendToEachPartition();
            poll();
        } while (!isBalanced());
        sendToEachPartition();
        while (received.size() < sent) {
            poll();
        }
        System.out.println(revoked);
        revoked = 0;
    }

    private boolean isBalanced() {
        return members.stream().allMatch(member -> member.assignment().size() == partitions / members.size());
    }

    private void sendToEachPartition() {
        for (int partition = 0; partition < partitions; partition++) {
            byte[] value = ByteBuffer.allocate(Integer.BYTES).putInt(sent).array();
            producer.send(new ProducerRecord<>(topic, partition, null, value));
            sent++;
        }
        producer.flush();
    }

    private void poll() {
        for (var member : members) {
            for (var record : member.poll(Duration.ofMillis(50))) {
                int number = ByteBuffer.wrap(record.value()).getInt();
                boolean isNew = received.add(number);
                if (!isNew) {
                    throw new AssertionError("record " + number + " arrived twice");
                }
            }
        }
    }

    private final class Listener implements ConsumerRebalanceListener {
        private final KafkaConsumer<byte[], byte[]> member;

        Listener(KafkaConsumer<byte[], byte[]> member) {
            this.member = member;
        }

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> gained) {
            if (gained.stream().anyMatch(owned::contains)) {
                throw new AssertionError("one of " + gained + " has two owners");
            }
            owned.addAll(gained);
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> given) {
            member.commitSync();
            owned.removeAll(given);
            revoked += given.size();
        }

        @Override
        public void onPartitionsLost(Collection<TopicPartition> lost) {
            throw new AssertionError("a member lost " + lost);
        }
    }
}
