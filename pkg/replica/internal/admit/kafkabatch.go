package admit

import (
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/batcher"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// crowdedRetryAfter is the retry hint for a group that fits into an entry, but not beside the other groups of its batch.
const crowdedRetryAfter = 50 * time.Millisecond

// prepareKafka gives the batches of Kafka's clients their final form. Each is one atomic group. It notes the principal,
// turns null values into tombstones, adds the headers of append-only topics, and refuses the groups that are then too
// large. It never refuses the whole batch, since the other groups may be from other clients.
//
// earlyWriters.mu is held.
func (s *Submitter) prepareKafka(b *batcher.Batch) {
	if !b.IsKafka() {
		return
	}
	b.Parts = slices.Clone(b.Parts) // the caller's parts must not change
	principal := b.HashPrincipal()
	limit := s.cfg.Reserve.MaxKafkaBytes()
	bytesLeft := limit
	for at, group := range record.Groups(b.Parts) {
		first := &group[0]
		if first.Refused {
			continue
		}
		first.Kafka = new(*first.Kafka)
		first.Kafka.Principal = principal
		if t, _ := s.cfg.Catalog.Find(first.Topic); t.Config.Keys == record.KeysNewest {
			// If the topic's mode of keys changes before the commit, the state machine refuses these tombstones.
			for i := range group {
				group[i].MakeTombstones()
			}
		}
		growth := 0
		if s.needsWriter(first.Topic) {
			growth = record.WriterBytes(b.Principal)
		}
		size, err := measureKafka(group, growth, limit)
		if err == nil && size > bytesLeft {
			err = &batcher.OverloadedError{RetryAfter: crowdedRetryAfter, Why: "the batches that a proxy has sent together exceed one entry"}
		}
		if err != nil {
			b.Refuse(at, len(group), err)
			continue
		}
		bytesLeft -= size
		if growth > 0 {
			for i := range group {
				group[i].AddWriter(b.Principal)
			}
		}
	}
}

// measureKafka returns the size of a group once each record has gained growth bytes, or an error if that is too large.
func measureKafka(group []record.Part, growth, limit int) (size int, err error) {
	largest := 0
	for i := range group {
		n := len(group[i].Records) + int(group[i].Count)*growth
		largest = max(largest, n)
		size += n
	}
	var why string
	switch {
	case size > limit:
		why = fmt.Sprintf("a batch of %d bytes exceeds the limit of %d; send smaller batches", size, limit)
		if limit < record.MaxKafkaBatch {
			why += ", or raise log.reserve to eight times their size"
		}
	case largest > entry.MaxBatchBytes:
		// Backups and mirrors could not carry the part.
		why = fmt.Sprintf("a part of the batch has %d bytes, which exceeds the limit of %d; send smaller batches", largest, entry.MaxBatchBytes)
	default:
		return size, nil
	}
	if growth > 0 {
		why = fmt.Sprintf("each record gains %d bytes in an append-only topic, so %s", growth, why)
	}
	return 0, record.TooLarge("records", why)
}
