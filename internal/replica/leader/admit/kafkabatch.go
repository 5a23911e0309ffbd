package admit

import (
	"math"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// crowdedRetryAfter is the retry hint for a group that fits into an entry, but not beside the other groups of its batch.
const crowdedRetryAfter = 50 * time.Millisecond

// prepareKafka gives the batches of Kafka's clients their final form. Each is one atomic group. It notes the principal,
// applies the topic's guards, sets the append time, turns null values into tombstones, adds the headers of append-only
// topics, and refuses the groups that are then too large.
// It never refuses the whole batch, since the other groups may be from other clients.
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
		s.nameTransaction(first.Kafka)
		// All partitions have the same configuration, but only the first has Kafka's settings.
		t, _ := s.cfg.Catalog.Find(record.BaseTopic(first.Topic))
		if err := guardsFor(t.KafkaSettings, b.Timestamp).check(group); err != nil {
			b.Refuse(at, len(group), err)
			continue
		}
		if t.KafkaSettings.HasAppendTime() {
			first.Kafka.AppendTime = b.Timestamp
			for i := range group {
				setAppendTime(&group[i], b.Timestamp, nil)
			}
		}
		if t.Config.Keys == record.KeysNewest {
			// If the topic's mode of keys changes before the commit, the state machine refuses these tombstones.
			for i := range group {
				group[i].MakeTombstones()
			}
		}
		growth := 0
		if s.needsWriter(first.Topic) {
			growth = record.WriterBytes(b.Principal)
		}
		size, err := sizesFor(t.KafkaSettings, limit, growth).measure(group)
		if err == nil && size > bytesLeft {
			err = apierr.Overloaded{RetryAfter: crowdedRetryAfter, Why: "the batches that a proxy has sent together exceed one entry"}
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

// unknownOpened is a record.Transaction.Opened that no transaction has.
const unknownOpened = math.MaxUint64

// nameTransaction writes the transaction of a batch into it, so that packs and mirrors know it without the state machine. The
// verdict remains the machine's: this node's state may be outdated, and a client would take a refusal for final.
func (s *Submitter) nameTransaction(k *record.KafkaBatch) {
	k.Opened = 0
	if k.TransactionalID == "" {
		return
	}
	k.Opened = unknownOpened
	// The client's permission is for the id, so the producer id of another one must not pass.
	if t := s.cfg.Transaction(k.TransactionalID); t.ProducerID == k.ProducerID && t.Opened != 0 {
		k.Opened = t.Opened
	}
}
