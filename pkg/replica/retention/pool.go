package retention

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sort"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/manifest"
)

// pool is the topics that share the cluster's size. The largest pay, down to a common level. The newest records are spared up to
// half of the size, so that idle topics cannot squeeze out a busy one, and dead letters up to a quarter.
type pool struct {
	*planning
	members []*member
	byID    map[uint64]*member

	logBytes int64 // the segments with unpacked records
	unpacked int64 // the retained records of all topics in them
}

// member is a topic in a pool, with its stored bytes.
type member struct {
	catalog.Topic
	size, inLog, spared int64
}

// usage maps the ids of members to their stored bytes.
type usage map[uint64]int64

func (u usage) total() (bytes int64) {
	for _, n := range u {
		bytes += n
	}
	return bytes
}

func (p *pool) add(t *catalog.Topic, isMember bool) {
	inLog := p.bytesFrom(t, p.view.Packed)
	p.unpacked += inLog
	if isMember {
		m := &member{Topic: *t, inLog: inLog}
		p.members = append(p.members, m)
		p.byID[t.ID] = m
	}
}

// scale converts the size of records in the log to stored bytes. It is below 1 if the records seem larger than the log:
// the size of those from before topics were enabled is only an estimate.
func (p *pool) scale() float64 { return min(float64(p.logBytes+1)/float64(p.unpacked+1), 1) }

// shrink cuts the members until they fit.
func (p *pool) shrink(ctx context.Context) {
	total := p.measure()
	p.Excess = min(total, p.Bytes) + p.logBytes - p.unpacked - p.Bytes
	if total <= p.Bytes {
		return
	}
	letters := slices.DeleteFunc(slices.Clone(p.members), func(m *member) bool { return p.deadAges[m.ID] == 0 })
	level := levelOf(letters, p.Bytes/4)
	for _, m := range letters {
		m.spared = m.keeps(level)
	}
	level = levelOf(p.members, p.Bytes)
	// A cut takes whole chunks, and may free more than its share. The smaller topics then pay less, or nothing.
	slices.SortStableFunc(p.members, func(a, b *member) int { return cmp.Compare(b.size, a.size) })
	for _, m := range p.members {
		if keep := max(m.keeps(level), m.size-(total-p.Bytes)); keep < m.size && ctx.Err() == nil {
			floor, kept := p.floorOf(m, keep)
			p.cut(&m.Topic, floor)
			total -= m.size - kept
		}
	}
}

func (m *member) keeps(level int64) int64 { return min(m.size, max(m.spared, level)) }

// levelOf returns the highest level at which the members keep at most limit.
func levelOf(members []*member, limit int64) int64 {
	return int64(sort.Search(int(min(limit, math.MaxInt)), func(below int) bool {
		var total int64
		for _, m := range members {
			total += m.keeps(int64(below) + 1)
		}
		return total > limit
	}))
}

// measure sets the members' size and spared, and returns their total size. It goes from the log to the oldest run.
func (p *pool) measure() (total int64) {
	add := func(from, to record.Position, after func(record.Position) usage) {
		all := after(from)
		for id, n := range newest(all, p.Bytes/2-total, from, to, after) {
			p.byID[id].spared += n
		}
		for id, n := range all {
			p.byID[id].size += n
			total += n
		}
	}
	add(p.view.LogFloor(), p.Catalog.NextPosition(), p.logAfter)
	for i, run := range slices.Backward(p.view.Runs) {
		add(run.From, run.To, func(from record.Position) usage { return p.packsAfter(p.view.Runs[i:i+1], from) })
	}
	return total
}

// newest returns the usage of the newest records in [from, to) that nearly fill a budget. all is after(from).
func newest(all usage, budget int64, from, to record.Position, after func(record.Position) usage) (found usage) {
	if all.total() <= budget {
		return all
	}
	for from+1 < to && found.total() < budget-budget/16 {
		middle := from + (to-from)/2
		if u := after(middle); u.total() > budget {
			from = middle
		} else {
			to, found = middle, u
		}
	}
	return found
}

func (p *pool) logAfter(from record.Position) usage {
	u := make(usage)
	for _, m := range p.members {
		n := m.inLog
		if n > 0 && from > max(m.Floor, p.view.Packed) {
			n = p.bytesFrom(&m.Topic, from)
		}
		if n > 0 {
			u[m.ID] = int64(float64(n) * p.scale())
		}
	}
	return u
}

func (p *pool) packsAfter(runs manifest.Runs, from record.Position) usage {
	u := p.Catalog.Packs.Measure(runs, func(id uint64) manifest.Rule {
		if m := p.byID[id]; m != nil {
			return manifest.Rule{Floor: max(m.Floor, from)}
		}
		return manifest.Rule{Floor: math.MaxUint64}
	})
	p.note(u.Unknown)
	return u.Topics
}

// floorOf returns the floor that leaves m at most that many stored bytes, and how many it leaves.
func (p *pool) floorOf(m *member, bytes int64) (_ record.Position, kept int64) {
	inLog := int64(float64(m.inLog) * p.scale())
	if bytes < inLog {
		floor, err := p.Catalog.FloorWithin(m.Topic, uint64(float64(bytes+1)/p.scale()))
		p.note(err)
		return floor, min(int64(float64(p.bytesFrom(&m.Topic, floor))*p.scale()), bytes)
	}
	floor, packed := p.Catalog.Packs.FloorWithin(p.view.Runs, m.ID, m.Floor, bytes-inLog)
	return floor, inLog + packed
}
