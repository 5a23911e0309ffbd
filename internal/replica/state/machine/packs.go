package machine

import (
	"math"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/state/table"
	"github.com/logd-io/logd/internal/wire/record"
)

// Manifest returns a snapshot of the manifest.
func (m *Machine) Manifest() manifest.Manifest {
	if m.topics == nil {
		return manifest.Manifest{}
	}
	return m.topics.packs
}

// LogFloor returns the position below which no reader needs the log: its records are deleted or packed (S3).
func (m *Machine) LogFloor() record.Position { return max(m.Lowest, m.Manifest().Packed) }

// Rule returns what the topic with that id retains.
func (m *Machine) Rule(id uint64) manifest.Rule {
	if m.topics == nil {
		return manifest.Rule{Floor: m.Lowest}
	}
	if id == record.OutcomesTopicID { // no mirror needs an outcome whose records are all deleted
		return manifest.Rule{Floor: max(m.topics.Outcomes.Floor(), m.Lowest)}
	}
	t := m.topics.byID.Get(id)
	if t == nil {
		return manifest.Rule{Floor: math.MaxUint64}
	}
	r := manifest.Rule{Floor: t.Floor}
	if t.HasPins() {
		// The rule outlives this entry. With the live tables, two passes over one batch could retain different records.
		r = t.Rule(m.topics.frozenQueues(t))
	}
	r.Erased = m.topics.packs.Erasures.In(id, 0, t.Next)
	if t.Transactions.IsUsed {
		r.Aborted = m.topics.packs.Aborted
	}
	r.Keys = t.Config.Keys
	r.KeysSince = t.Keys.Since
	r.PinsSince = t.Keys.PinsSince
	r.Nulls = t.Keys.Nulls
	return r
}

func (m *Machine) swap(s *manifest.Swap) Verdict {
	if !m.topics.canCompact(s.Compacted) {
		return Stale
	}
	if !m.topics.packs.Apply(s, m.term, m.Next) {
		return Stale
	}
	if s.Purged > 0 {
		m.topics.forgetPurged()
	}
	for i := range s.Compacted {
		if c := &s.Compacted[i]; m.topics.byID.Get(c.Topic) != nil {
			k := &m.topics.byID.Edit(c.Topic).Keys
			// A trim may have overtaken the task, whose older values would lower the topic's lowest offset again.
			floor := max(k.Floor, c.Floor)
			lowest := max(k.Lowest, c.Lowest)
			old := k.Compaction
			k.Compaction = c.Compaction
			m.noteExpiry(k, old)
			k.Floor, k.Lowest = floor, lowest
			k.doubtBefore(c.DoubtfulBefore)
		}
	}
	return Accepted
}

// listSection shows a slice as a table. The slice is replaced, never changed, so it needs no sum of its own.
type listSection[S ~[]T, T any] struct {
	list   *S
	fields func(*T, *row.Codec)
}

func newListSection[S ~[]T, T any](number uint8, name string, list *S, fields func(*T, *row.Codec)) section {
	return section{number, name, listSection[S, T]{list, fields}, func(b []byte) error {
		var r T
		err := row.Read(b, &r, fields)
		*list = append(*list, r)
		return err
	}}
}

func (x listSection[S, T]) Len() int { return len(*x.list) }

func (x listSection[S, T]) Sum() (sum uint64) {
	_ = x.Snapshot()(func(b []byte) error {
		sum = mix(sum, xxhash.Sum64(b))
		return nil
	})
	return sum
}

func (x listSection[S, T]) Snapshot() table.Rows {
	list := *x.list
	return func(each func([]byte) error) (err error) {
		var b []byte
		for i := 0; i < len(list) && err == nil; i++ {
			b = row.Append(b[:0], &list[i], x.fields)
			err = each(b)
		}
		return err
	}
}
