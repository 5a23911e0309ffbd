package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
)

// tinyLimits returns limits that a simulation reaches. Each node has its own, so elections raise and lower them.
func tinyLimits(rng *rand.Rand, topics uint32) entry.Limits {
	return entry.Limits{
		Max: topics, PerMinute: 1 << 20, Cursors: 1 + rng.Uint32N(4), Queues: 1 + rng.Uint32N(3),
		Share:      entry.Counts{Topics: 1 + rng.Uint32N(2), Cursors: 1 + rng.Uint32N(2), Queues: 1 + rng.Uint32N(2)},
		RequestIDs: 8 << rng.IntN(5), RequestIDAge: time.Second << rng.IntN(4), Jobs: 6 << rng.IntN(4),
	}
}

// setLimits carries out an entry with limits. The first one is the switch, before which a log has only legacy batches.
func (m *simModel) setLimits(format int, limits entry.Limits) {
	if format < m.format { // it was in flight during a switch
		return
	}
	if m.format < entry.FormatExtended && format >= entry.FormatExtended {
		m.adoptLetters()
	}
	if format >= entry.Format6 {
		for _, c := range m.consumers {
			clear(c.settled)
		}
	}
	beginsFormat5 := m.format < entry.Format5 && format >= entry.Format5
	m.format = format
	for i := 0; beginsFormat5 && i < len(m.topics); i++ {
		t := m.topics[i]
		t.mayHaveNulls = t.byKey != nil && t.hasRecords()
		m.makeTombstones(t)
	}
	m.limits = limits
	if m.hasSwitched {
		return
	}
	m.hasSwitched = true
	m.switchedAt = m.next
	m.ids = slices.Clone(m.keys)
	m.evict(len(m.ids))
}

// admitTopics returns the verdict on n more topics of a creator.
func (m *simModel) admitTopics(n uint32, creator uint64) machine.Verdict {
	all, own := n, n
	for _, t := range m.topics[1:] {
		if t.deleted == nil {
			all++
			if t.creator == creator {
				own++
			}
		}
	}
	switch {
	case all > m.limits.Max:
		return machine.TooMany
	case creator != 0 && own > m.limits.Share.Topics:
		return machine.TopicShareFull
	}
	return machine.Accepted
}

// admitsConsumers reports whether the limits allow a further queue, or cursor, for each of the creators. They may repeat.
func (m *simModel) admitsConsumers(isQueue bool, creators ...uint64) bool {
	all, own := uint32(0), map[uint64]uint32{}
	for name, c := range m.consumers {
		if name.Queue == isQueue {
			all++
			own[c.creator]++
		}
	}
	limit, share := m.limits.Cursors, m.limits.Share.Cursors
	if isQueue {
		limit, share = m.limits.Queues, m.limits.Share.Queues
	} else if m.relayed != nil {
		all++
	}
	for _, creator := range creators {
		all++
		own[creator]++
		if all > limit || creator != 0 && own[creator] > share {
			return false
		}
	}
	return true
}
