package partitions

import (
	"hash/crc32"
	"hash/fnv"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
)

// partitioners return a key's partition among n. luck is a random number, which is the same for all twins.
var partitioners = []struct {
	name   string
	choose func(key []byte, n, luck int) int
}{
	{"Java's murmur2", func(key []byte, n, _ int) int {
		return kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(&kgo.Record{Key: key}, n)
	}},
	{"librdkafka's CRC-32", func(key []byte, n, _ int) int { return int(crc32.ChecksumIEEE(key) % uint32(n)) }},
	{"Sarama's FNV-1a", func(key []byte, n, _ int) int { return kgo.SaramaCompatHasher(fnv1a)(key, n) }},
	{"chance", func(_ []byte, n, luck int) int { return luck % n }},
}

func fnv1a(key []byte) uint32 {
	h := fnv.New32a()
	_, _ = h.Write(key) // a hash never fails
	return h.Sum32()
}

func (w *world) connectKafka() {
	var err error
	w.kafka, err = kgo.NewClient(kgo.SeedBrokers(w.cluster.Kafka()...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(0), kgo.MetadataMinAge(10*time.Millisecond), kgo.RecordDeliveryTimeout(patience))
	require.NoError(w.t, err)
}

// writeThroughKafka writes values, and sometimes a null value, which deletes its key.
func (w *world) writeThroughKafka() {
	writes, records := w.drawKafkaWrites()
	w.noteKafkaWrites(writes)
	require.NoError(w.t, w.kafka.ProduceSync(w.ctx, records...).FirstErr())
}

func (w *world) noteKafkaWrites(writes []write) {
	for _, r := range writes {
		w.model.write(r)
		if r.value != tombstone {
			w.model.jobs.add(r)
		}
	}
}

// drawKafkaWrites returns some writes, and their records for all twins.
func (w *world) drawKafkaWrites() (writes []write, records []*kgo.Record) {
	partitioner := partitioners[w.rand.IntN(len(partitioners))]
	writes = w.someWrites(5)
	if w.rand.IntN(4) == 0 {
		writes[0].value = tombstone
	}
	w.logf("write %v through Kafka, by %s", writes, partitioner.name)
	for _, r := range writes {
		key, luck := []byte(r.key), w.rand.IntN(42)
		for _, tw := range w.twins {
			partition := int32(partitioner.choose(key, int(tw.partitions), luck))
			if r.value == tombstone {
				records = append(records, &kgo.Record{Topic: tw.name, Partition: partition, Key: key})
				continue
			}
			for _, topic := range []string{tw.name, tw.jobTopic()} {
				records = append(records, &kgo.Record{Topic: topic, Partition: partition, Key: key, Value: []byte(r.value)})
			}
		}
	}
	return writes, records
}
