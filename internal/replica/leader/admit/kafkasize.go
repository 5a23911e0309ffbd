package admit

import (
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	"github.com/logd-io/logd/internal/wire/record"
)

// kafkaSizes has the limits for one batch of a Kafka client.
type kafkaSizes struct {
	kafkaconf.SizeLimits
	batch  int // the bytes that the leader's disk reserve allows
	growth int // the bytes that each record is about to gain, in an append-only topic
}

// sizesFor returns the limits of a topic with those settings.
func sizesFor(settings record.KafkaSettings, batch, growth int) kafkaSizes {
	return kafkaSizes{SizeLimits: kafkaconf.SizeLimitsOf(settings), batch: batch, growth: growth}
}

// measure returns the size that a group will have in the log. If that or one of its records is too large, it returns an
// error for which record.IsTooLarge holds.
func (k kafkaSizes) measure(group []record.Part) (size int, _ error) {
	if err := k.checkSent(group); err != nil {
		return 0, err
	}
	var index, count uint32 // of the part's first record in the group; of all its records
	for i := range group {
		count += group[i].Count
	}
	for i := range group {
		p := &group[i]
		if why := k.judgePart(p, index); why != "" {
			return 0, refuseRecord(why, index == 0 && p.Count == 1 && count > 1)
		}
		index += p.Count
		size += k.storedBytes(p)
	}
	if size > k.batch {
		why := fmt.Sprintf("a batch of %d bytes exceeds the limit of %d; send smaller batches", size, k.batch)
		if k.batch < record.MaxKafkaBatch {
			why += ", or raise log.reserve to eight times their size"
		}
		return 0, record.TooLarge("records", k.withGrowth(why))
	}
	return size, nil
}

func (k kafkaSizes) storedBytes(p *record.Part) int { return len(p.Records) + int(p.Count)*k.growth }

// checkSent applies a max.message.bytes below the default.
func (k kafkaSizes) checkSent(group []record.Part) error {
	if k.SentBatch < 0 {
		return nil
	}
	if sent := int(group[0].Kafka.SentBytes); sent > k.SentBatch {
		return record.TooLarge("records", fmt.Sprintf("a batch of %d bytes exceeds the topic's max.message.bytes of %d; send smaller batches, or raise that setting", sent, k.SentBatch))
	}
	return nil
}

// judgePart returns why a part is too large, or "". index is that of its first record in the group.
func (k kafkaSizes) judgePart(p *record.Part, index uint32) (why string) {
	stored := k.storedBytes(p)
	if stored <= record.MaxBytes {
		return ""
	}
	if p.Count > 1 {
		if record.IsLarge(stored) { // readers, backups and mirrors expect a large part to have one record
			return k.withGrowth(fmt.Sprintf("a part of the batch has %d bytes, which exceeds the limit of %d; send smaller batches", stored, entry.MaxBatchBytes))
		}
		return ""
	}
	rec, _, _ := record.Cut(p.Records)
	// The headers of an append-only topic do not count, or a record that was read from one could not be written again.
	size := len(record.WithoutWriter(rec))
	keyAndHeaders := size - len(record.ValueField(rec))
	const rest = "; its whole batch is refused, so send any other records again"
	switch {
	case size <= record.MaxBytes:
	case keyAndHeaders > record.MaxBytes:
		// An erasure keeps the key, and a tombstone the headers too. Both must fit an ordinary part.
		return fmt.Sprintf("the key and headers of record %d have %d bytes, the limit is %d"+rest, index, keyAndHeaders, record.MaxBytes)
	case k.LargeRecord == 0 && record.IsLarge(stored):
		return k.withGrowth(fmt.Sprintf("record %d takes %d bytes, the limit is %d unless you raise the topic's max.message.bytes"+rest, index, stored, entry.MaxBatchBytes))
	case k.LargeRecord > 0 && size > k.LargeRecord:
		return fmt.Sprintf("record %d has %d bytes uncompressed, the limit is %d (the topic's max.message.bytes)"+rest, index, size, k.LargeRecord)
	}
	return ""
}

func (k kafkaSizes) withGrowth(why string) string {
	if k.growth == 0 {
		return why
	}
	return fmt.Sprintf("each record gains %d bytes in an append-only topic, so %s", k.growth, why)
}

func refuseRecord(why string, isFirstOfSeveral bool) error {
	if isFirstOfSeveral {
		return record.TooLarge(kafkaerr.FieldFirstRecord, why)
	}
	return record.TooLarge("records", why)
}
