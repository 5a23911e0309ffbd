package replica

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// simFormats says through which formats a simulated cluster goes.
type simFormats uint64

const (
	beginsInNewest   simFormats = iota
	switchesToNewest            // from format 1 or 2
	staysInFormat1
	staysInFormat2
)

func (f simFormats) String() string {
	return [...]string{"begins in the newest format", "switches to the newest format", "stays in format 1", "stays in format 2"}[f]
}

// formatsOf lets two seeds in seventeen begin in an older format. No other choice by seed shares that modulus.
func formatsOf(seed uint64) simFormats {
	if seed%17 == 2 || seed%17 == 10 {
		return switchesToNewest
	}
	return beginsInNewest
}

func (o simOptions) reachesFormat3() bool {
	return o.formats == beginsInNewest || o.formats == switchesToNewest
}

func (o simOptions) firstFormat() int {
	if o.formats == beginsInNewest {
		return Format
	}
	return entry.FormatLog
}

// upgrade switches to the newest format in mid-run.
func (w *world) upgrade(rng *rand.Rand) {
	for pause := w.opt.length / 2; w.pause(time.Duration(rng.Int64N(int64(pause)))); pause = 4 * time.Second {
		if n := w.leader(); n != nil {
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			_ = n.r.Upgrade(ctx) // the model checks the entry
			cancel()
		}
	}
}

// tinyLimits returns limits that a simulation reaches. Each node has its own, so elections raise and lower them.
func tinyLimits(rng *rand.Rand, topics uint32) entry.Limits {
	return entry.Limits{
		Max: topics, PerMinute: 1 << 20, Cursors: 1 + rng.Uint32N(4), Queues: 1 + rng.Uint32N(3),
		Share:      entry.Counts{Topics: 1 + rng.Uint32N(2), Cursors: 1 + rng.Uint32N(2), Queues: 1 + rng.Uint32N(2)},
		RequestIDs: 8 << rng.IntN(5), RequestIDAge: time.Second << rng.IntN(4), Jobs: 6 << rng.IntN(4),
	}
}

func (m *simModel) setLimits(format int, limits entry.Limits) {
	if format < m.format {
		return
	}
	m.limits = limits
	if format > m.format && format == entry.FormatTables {
		m.ids, m.switchedAt = slices.Clone(m.keys), m.next
		m.evict(len(m.ids))
		for name, c := range m.consumers {
			if name.Queue {
				c.startJobs()
				c.windowEnd = record.Offset(min(int(c.top)+int(c.settings.MaxOpen)-len(c.jobs), len(c.topic.records)))
			}
		}
	}
	m.format = format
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
	case m.format >= entry.FormatTables && creator != 0 && own > m.limits.Share.Topics:
		return machine.TopicShareFull
	}
	return machine.Accepted
}

// admitsConsumer reports whether a creator may add a queue, or a cursor.
func (m *simModel) admitsConsumer(isQueue bool, creator uint64) bool {
	var all, own uint32
	for name, c := range m.consumers {
		if name.Queue == isQueue {
			all++
			if c.creator == creator {
				own++
			}
		}
	}
	limit, share := m.limits.Cursors, m.limits.Share.Cursors
	if isQueue {
		limit, share = m.limits.Queues, m.limits.Share.Queues
	}
	return m.format < entry.FormatTables || all < limit && (creator == 0 || own < share)
}
