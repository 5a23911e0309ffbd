package machine

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// decideLegacy returns the verdict on a batch in the legacy layout, and carries it out. Every version must reach the
// same state, so these differences from decideParts are permanent:
//
//   - The batch needs no topics. Without them, its offset is its position.
//   - The verdict on the part is the verdict on the batch, so a refusal does not advance the sequence. But OtherRecords
//     makes the batch a Duplicate, so that proxies see the same sequences as when only the leader compared records.
//   - The producer table stores the batch's offset instead of its position, and no parts.
func (m *Machine) decideLegacy(b *entry.Batch, index uint64, result *Result) Outcome {
	m.jumpIfOwed(b, result)
	o, first := m.producers.check(b, 0)
	id := b.Parts[0].Key
	part, known := m.FindKey(id, b.Digest(0))
	if o.Verdict == Duplicate {
		// A resent batch gets the offset of its first attempt, even if its request id is forgotten or used again by now
		// (I4).
		if !known || part.Offset != record.Offset(first.at) {
			part = PartOutcome{Verdict: Duplicate, Offset: record.Offset(first.at)}
		}
		return result.wholeOutcome(b, Duplicate, part)
	}
	if o.Verdict != Accepted {
		return o
	}
	var t *Topic
	v := Accepted
	offset := record.Offset(m.Next)
	if m.topics != nil {
		t = m.topics.byID.Get(record.DefaultTopicID)
		v = m.topics.checkWritable(t.Name)
		offset = t.Next
		if v == Accepted && t.IsFull {
			v = TopicFull
		}
	}
	switch {
	case v != Accepted && !known:
		// Only new records are refused. A refusal of a known request id would deny a record that is in the log.
		return Outcome{Verdict: v}
	case known && id != record.Key{}:
		// The record arrived earlier through another proxy. The sequence advances anyway, or this producer's next batch
		// would be a gap.
		v = Duplicate
	default:
		v = Accepted
		part = PartOutcome{Offset: offset}
		if id != (record.Key{}) {
			m.rememberID(id, offset, b, 0)
		}
		m.accept(t, b, 0, index, result)
	}
	m.producers.append(b, rememberedBatch{at: uint64(part.Offset)}, m.Next)
	return result.wholeOutcome(b, v, part)
}
