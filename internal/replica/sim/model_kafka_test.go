package sim

import (
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the model's rules for the batches of Kafka's clients. Such a batch is one group of parts for one partition.
// The model forgets no producer: the state machine does so only after a day, or beyond 250,000 of them.

// kafkaWindow is how many batches a Kafka producer may have in flight to one partition, and so may send again.
const kafkaWindow = 5

// nullValue is the field that marks the value of a stored record as null. The simulation puts it last.
const nullValue = "\xe0\x7f\x01"

// simKafkaBatch is an idempotent batch that a partition has appended.
type simKafkaBatch struct {
	record.KafkaBatch
	count  int32
	offset record.Offset
}

// sequenceAfter returns the sequence that follows count records. It wraps to 0 after 2³¹−1.
func sequenceAfter(first, count int32) int32 { return int32((int64(first) + int64(count)) % (1 << 31)) }

func countOf(group []record.Part) (count uint32) {
	for _, p := range group {
		count += p.Count
	}
	return count
}

// judgeKafka returns the outcomes of a Kafka client's group, or nil if only the rules for all groups remain. from is the
// index of the group in its batch.
func (m *simModel) judgeKafka(group []record.Part, from int) (out []machine.PartOutcome) {
	o := machine.PartOutcome{Verdict: machine.NotFound}
	if t := m.topic(group[0].Topic); t != nil {
		o = machine.PartOutcome{}
		if group[0].Kafka.Opened != 0 {
			o = m.judgeTransactional(t.name, group[0].Kafka)
		}
		if o.Verdict == machine.Accepted {
			o = t.judgeSequence(group[0].Kafka, int32(countOf(group)), group[0].Kafka.Opened != 0 && m.format >= entry.Format6)
		}
		for i := 0; i < len(group) && o.Verdict == machine.Accepted; i++ {
			o.Verdict = t.judgeNulls(texts(group[i].Records))
		}
	}
	if o.Verdict == machine.Accepted {
		return nil
	}
	o.Cause = from
	for _, p := range group {
		out = append(out, o)
		o.Offset += record.Offset(p.Count)
	}
	return out
}

// judgeSequence is KF3: an idempotent batch is appended once, and in sequence. With mustBeOpen, it is no duplicate of a batch whose
// transaction has ended.
func (t *simTopic) judgeSequence(k *record.KafkaBatch, count int32, mustBeOpen bool) machine.PartOutcome {
	var earlier []simKafkaBatch // of this producer, newest first
	for _, b := range slices.Backward(t.kafkaBatches) {
		if b.Principal == k.Principal && b.ProducerID == k.ProducerID && len(earlier) < kafkaWindow {
			earlier = append(earlier, b)
		}
	}
	var want int32
	switch {
	case earlier == nil && k.HasPredecessor:
		return machine.PartOutcome{Verdict: machine.Gap}
	case earlier == nil:
		want = k.Sequence
	case k.Epoch < earlier[0].Epoch:
		return machine.PartOutcome{Verdict: machine.Fenced, Want: uint32(earlier[0].Epoch)}
	case k.Epoch == earlier[0].Epoch:
		want = sequenceAfter(earlier[0].Sequence, earlier[0].count)
	}
	for _, b := range earlier {
		isRepeated := b.Epoch == k.Epoch && b.Sequence == k.Sequence && b.count == count
		if isRepeated && mustBeOpen && !t.records[b.offset].isOpen {
			return machine.PartOutcome{Verdict: machine.Gap, Want: uint32(want)}
		}
		if isRepeated {
			return machine.PartOutcome{Verdict: machine.Duplicate, Offset: b.offset}
		}
	}
	if k.Sequence != want {
		return machine.PartOutcome{Verdict: machine.Gap, Want: uint32(want)}
	}
	return machine.PartOutcome{}
}

// judgeNulls returns the verdict on the records of one part. In a topic that keeps the newest record of each key, all need a
// key, and the leader must have turned null values into tombstones. In any other topic, it must not have.
func (t *simTopic) judgeNulls(records []string) machine.Verdict {
	keepsNewest := t.config.Keys == record.KeysNewest
	lacksKey := func(text string) bool { return keyOf(text) == "" }
	hasNullValue := func(text string) bool { return strings.HasSuffix(text, nullValue) }
	isTombstone := func(text string) bool { return record.IsTombstone([]byte(text)) }
	switch {
	case keepsNewest && slices.ContainsFunc(records, lacksKey):
		return machine.NullKey
	case keepsNewest && slices.ContainsFunc(records, hasNullValue), !keepsNewest && slices.ContainsFunc(records, isTombstone):
		return machine.KeysChanged
	}
	return machine.Accepted
}

// rememberKafka notes a group that the partition is about to append, if it is from an idempotent producer.
func (t *simTopic) rememberKafka(group []record.Part) {
	if k := group[0].Kafka; k.ProducerID >= 0 {
		t.kafkaBatches = append(t.kafkaBatches, simKafkaBatch{*k, int32(countOf(group)), record.Offset(len(t.records))})
	}
}
