package machine

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// judgeKafka returns the verdict on a Kafka client's group by the rules that only such groups have. The sequence comes before
// the records, so that a repeated batch succeeds whatever the topic's settings are by now.
func (m *Machine) judgeKafka(group []record.Part) PartOutcome {
	t := m.topics.byName(group[0].Topic)
	if t == nil {
		return PartOutcome{Verdict: NotFound}
	}
	k := group[0].Kafka
	if k.Opened != 0 {
		if o := m.judgeTransactional(t, k); o.Verdict != Accepted {
			return o
		}
	}
	if k.IsIdempotent() {
		if o := m.judgeSequence(t, k, recordsIn(group)); o.Verdict != Accepted {
			return o
		}
	}
	if k.Opened != 0 && !m.hasSpaceForRange(t, k) {
		return PartOutcome{Verdict: TransactionsFull}
	}
	for i := range group {
		if v := t.judgeNulls(group[i].Records); v != Accepted {
			return PartOutcome{Verdict: v}
		}
	}
	return PartOutcome{Verdict: Accepted}
}

// judgeSequence returns the verdict on the sequence of an idempotent batch of count records.
//
// KafkaJS takes its sequences back after a failed request, even where a partition has accepted its batch. After the abort, its next
// batch looks like a repetition, and would be acknowledged but not stored. Appending it is no remedy: it may be a late repetition.
func (m *Machine) judgeSequence(t *Topic, k *record.KafkaBatch, count uint32) PartOutcome {
	o := m.kafkaProducers.check(t.ID, k, count)
	repeatsEnded := o.Verdict == Duplicate && k.Opened != 0 && !t.Transactions.Open.Has(o.Offset)
	if !repeatsEnded || m.Format() < entry.Format6 {
		return o
	}
	p := m.kafkaProducers.Get(kafkaProducerKey{t.ID, k.Principal, k.ProducerID})
	return PartOutcome{Verdict: Gap, Want: p.nextSequence()}
}

// judgeNulls checks that the records of a Kafka client suit the mode of t's keys. That may have changed since the leader
// decided whether null values become tombstones.
func (t *Topic) judgeNulls(records []byte) Verdict {
	if t.Config.Keys != record.KeysNewest {
		if record.TombstoneEnd(records) > 0 {
			return KeysChanged // the tombstone would delete a history
		}
		return Accepted
	}
	switch nulls := record.NullsIn(records); {
	case nulls.HasNullKey:
		return NullKey
	case nulls.HasDeletion:
		return KeysChanged // the key would never be deleted
	}
	return Accepted
}

func recordsIn(group []record.Part) (count uint32) {
	for i := range group {
		count += group[i].Count
	}
	return count
}
