package kafka_test

import (
	"bytes"
	"fmt"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/kafkabatch"
)

// compaction compares what remains after the tombstones have expired. They are written before or after the topic becomes
// compacted. Partition 0 ends with one, and in partition 1 other records follow one.
func (d *differ) compaction() {
	// Kafka's cleaner spares the active segment. With these settings, a batch with a later time begins a new one.
	eager := []string{"segment.ms=1", "min.cleanable.dirty.ratio=0.0", "delete.retention.ms=1000"}
	for _, policy := range []string{"delete", "compact"} {
		d.withTopic("compacted", 2, append([]string{"cleanup.policy=" + policy}, eager...), func(topic string) {
			write := func(partition int32, key string, value []byte) {
				b := kafkabatch.New(kmsg.Record{Key: []byte(key), Value: value})
				b.FirstTimestamp = d.firstTime + 10*int64(len(d.history))
				b.MaxTimestamp = b.FirstTimestamp
				req := kafkabatch.Request(topic, b)
				req.Topics[0].Partitions[0].Partition = partition
				d.call(req)
			}
			write(0, "kept", []byte("v"))
			write(0, "last", nil)
			write(1, "deleted", []byte("v"))
			write(1, "deleted", nil)
			write(1, "empty", []byte{})
			d.configure(topic, "cleanup.policy=compact")
			d.await("the tombstone's expiry", func() bool {
				write(1, fmt.Sprint("filler", len(d.history)), []byte("v")) // Kafka cleans only a partition with new records
				_, err := d.native.Topic(topic).Compact(d.t.Context())
				require.NoError(d.t, err)
				time.Sleep(300 * time.Millisecond)
				return !d.kafka.hasText(topic, 1, "deleted") && !d.logd.hasText(topic, 1, "deleted")
			})
			for partition := range int32(2) {
				for _, at := range []int64{diffEarliest, diffLatest, 0} {
					d.call(diffSearch(topic, partition, at))
				}
				// Kafka returns one segment at a time.
				for offset := range int64(3) {
					req := diffFetch(topic, offset, partition)
					req.MaxBytes = 1
					d.call(req, "compacted")
				}
			}
		})
	}
}

// hasText reports whether any of a partition's first two offsets has a record with that text.
func (s *diffSide) hasText(topic string, partition int32, text string) bool {
	for offset := range int64(2) {
		got := s.ask(diffFetch(topic, offset, partition)).(*kmsg.FetchResponse)
		if bytes.Contains(got.Topics[0].Partitions[0].RecordBatches, []byte(text)) {
			return true
		}
	}
	return false
}
