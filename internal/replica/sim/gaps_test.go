package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// Readers, cursors and queues pass gaps, in the log and in packs.
func TestGapsThroughFaults(t *testing.T) {
	suite.Join(t, "heavy")
	for seed := range uint64(2) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			res := simulate(t, simOptions{seed: seed, length: 20 * time.Second, consumers: true, packs: seed == 1, gaps: true})
			t.Log(res.counts)
			res.require(t, seed)
			require.Positive(t, res.counts.Jumps)
		})
	}
}

// leaveGaps gives Raft the entry with which an import or a rebuild makes all topics jump. A forced vote has the same effect on
// running nodes. The model lists each offset, so these gaps are short.
func (w *world) leaveGaps(rng *rand.Rand) {
	for i := 0; w.pause(time.Duration(rng.IntN(3000)) * time.Millisecond); i++ {
		n := w.leader()
		if n == nil || n.r.Topics().Format() < replica.OldestFormat {
			continue
		}
		e := n.engine()
		t, err := n.r.Topics().Find(simName(rng))
		if e == nil || err != nil {
			continue
		}
		e.Raft.Apply(entry.AppendGap(entry.Jump{To: record.Offset(2 + rng.IntN(20))}), time.Second) // the model checks the entry, if it is committed
		// Unless another record comes first, one part expects an offset inside the gap, and the other its start.
		b := replica.Batch{Count: 2, Timestamp: n.stamp()}
		for _, expected := range []record.Offset{t.Next + 1, t.Next} {
			records := framed(tag("after gap %d/%d", i, expected))
			b.Parts = append(b.Parts, record.Part{Topic: t.Name, Count: 1, Records: records, Conditional: true, Expected: expected})
		}
		_, _ = n.r.Submit(b) // the model checks the verdicts
	}
}

// awaitGaps keeps a seed going until it has a gap.
func (w *world) awaitGaps() {
	w.await("no topic has a gap", func(c *counts) bool { return c.Jumps > 0 })
}

// jump gives each topic a gap: up to an offset, or of that length if the topic has reached the offset.
func (m *simModel) jump(to record.Offset) {
	m.jumpedTo = max(m.jumpedTo, to)
	m.jumpedBy = m.entry
	for _, t := range m.topics {
		if t.deleted != nil {
			continue
		}
		from := record.Offset(len(t.records))
		end := to
		if from >= to {
			end += from
		}
		for range end - from {
			t.leaveOut(m.entry)
		}
		for _, c := range m.consumers {
			if c.topic == t && c.name.Queue {
				c.finishGaps()
			} else if c.topic == t && c.first == from {
				c.first, c.top = end, end
			}
		}
	}
}

// firstOffset returns where a new topic begins. A jump may have lost an earlier one of that name, unless that was deleted since.
func (m *simModel) firstOffset(name string) record.Offset {
	if former := m.newest(name); former != nil && former.removedBy > m.jumpedBy {
		return 0
	}
	return m.jumpedTo
}

// leaveOut adds an offset without a record. A floor passes it together with the record before it.
func (t *simTopic) leaveOut(by simEntry) {
	r := simRecord{isGap: true, appendedBy: by}
	if end := t.recordsEnd(len(t.records)); end > 0 {
		r.position = t.records[end-1].position + 1
	}
	if t.lowest == len(t.records) {
		r.hiddenBy, r.deletedBy = by, by
		t.lowest++
	}
	t.records = append(t.records, r)
}

// isFrom reports whether a floor at that position leaves the record.
func (r *simRecord) isFrom(position record.Position) bool {
	return r.position > position || r.position == position && !r.isGap
}

// recordsEnd returns the start of the gap that ends at an offset, or else that offset.
func (t *simTopic) recordsEnd(offset int) int {
	for offset > 0 && t.records[offset-1].isGap {
		offset--
	}
	return offset
}

// isSamePlace reports whether no record lies between two offsets.
func (t *simTopic) isSamePlace(a, b record.Offset) bool {
	return int(max(a, b)) <= len(t.records) && !slices.ContainsFunc(t.records[min(a, b):max(a, b)], func(r simRecord) bool { return !r.isGap })
}

// finishGaps leaves a queue no job in a gap.
func (c *simConsumer) finishGaps() {
	for offset := c.first; int(offset) < len(c.topic.records); offset++ {
		if c.topic.records[offset].isGap {
			c.finished[offset] = true
			c.top = max(c.top, offset+1)
		}
	}
	for c.finished[c.first] {
		c.first++
	}
}
