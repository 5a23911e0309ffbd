package machine

import (
	"cmp"
	"errors"
	"iter"
	"math"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/state/table"
)

// A cluster does not know its mirrors, and a purge forgets an erasure. So from format 6 on, the state keeps a history of the
// erased ranges, which each copy follows at its own pace. It outlives its topics, as their copies do.

// These constants are part of the format.
const (
	// maxHistoryWeight bounds the history. Beyond it, the oldest quarter is forgotten.
	maxHistoryWeight = 500_000
	// erasureWeight is what an erasure weighs besides its ranges, each of which weighs 1, and its keys.
	erasureWeight = 4
	keyWeight     = 2
)

// TopicErasures has the times of some erasures of a partition, as in PastErasure. 0: there is none.
type TopicErasures struct {
	Last      int64
	Forgotten int64 // the newest that has left the history
	// LastAsCopy is the newest while the partition was a copy. After a failback, its former source needs only the later ones.
	LastAsCopy int64

	// followed is the newest erasure of another cluster's topic that the partition has followed. The other two name that topic.
	followed     int64
	followedLink uint32
	followedID   uint64
}

func (e *TopicErasures) fields(c *row.Codec) {
	row.Int(c, 1, &e.Last)
	row.Int(c, 2, &e.Forgotten)
	row.Int(c, 3, &e.LastAsCopy)
	row.Int(c, 4, &e.followed)
	row.Int(c, 5, &e.followedLink)
	row.Int(c, 6, &e.followedID)
}

// PastErasure is a row of the history. It is immutable.
type PastErasure struct {
	Topic uint64
	// Time rises with each erasure of the topic, even if the leader's clock goes back. A count would not do: a cluster on
	// restored disks would use its numbers again, and copies would skip those erasures.
	Time   int64
	Ranges []manifest.Range
	IsAll  bool // see manifest.Erase
	Keys   []manifest.ErasedKey
}

func (e *PastErasure) key() erasureKey { return erasureKey{e.Topic, e.Time} }

func (e *PastErasure) weight() int { return erasureWeight + len(e.Ranges) + keyWeight*len(e.Keys) }

func (e *PastErasure) isRepeatedBy(next *manifest.Erase) bool {
	return e.IsAll == next.IsAll && slices.Equal(e.Ranges, next.Ranges) && slices.Equal(e.Keys, next.Keys)
}

type erasureKey struct {
	topic uint64
	time  int64
}

var pastErasureSchema = &table.Schema[erasureKey, PastErasure]{
	Key:     (*PastErasure).key,
	Compare: func(a, b erasureKey) int { return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.time, b.time)) },
	Fields: func(e *PastErasure, c *row.Codec) {
		row.Int(c, 1, &e.Topic)
		row.Int(c, 2, &e.Time)
		row.List(c, 3, &e.Ranges, manifest.MaxRanges, (*manifest.Range).Fields)
		c.Bool(4, &e.IsAll)
		row.List(c, 5, &e.Keys, manifest.MaxErasedKeys, (*manifest.ErasedKey).Fields)
	},
}

// erasureHistory has the newest erasures of all topics.
type erasureHistory struct {
	rows   table.Table[erasureKey, PastErasure]
	weight int // of all rows
}

func (h *erasureHistory) section() section {
	return section{29, "erasure_history", h.rows, loader(h.rows, func(e *PastErasure) error {
		if len(e.Ranges)+len(e.Keys) == 0 || slices.ContainsFunc(e.Ranges, func(r manifest.Range) bool { return r.From >= r.To }) {
			return errors.New("an erasure has an empty range")
		}
		h.weight += e.weight()
		return nil
	})}
}

// FollowedErasure returns the time of the last erasure in its origin that a copy has followed, or 0.
func (t *Topic) FollowedErasure() int64 {
	if e := &t.Erasures; e.followedLink == t.Origin.Link && e.followedID == t.Origin.ID {
		return e.followed
	}
	return 0
}

// noteFollowed notes that a copy has followed the erasures of its origin up to a time.
func (s *topics) noteFollowed(id uint64, time int64) {
	t := s.byID.Edit(id)
	t.Erasures.followed = max(t.FollowedErasure(), time)
	t.Erasures.followedLink = t.Origin.Link
	t.Erasures.followedID = t.Origin.ID
	s.Changes++
}

// ErasuresAfter yields the erasures of a topic that follow a time, oldest first. The topic may be deleted. It yields none if one of
// them is forgotten, so that no copy skips it unnoticed.
func (m *Machine) ErasuresAfter(id uint64, time int64) iter.Seq[*PastErasure] {
	if t, _ := m.TopicByID(id); m.topics == nil || t.Erasures.Forgotten > time || time == math.MaxInt64 {
		return func(func(*PastErasure) bool) {}
	}
	return m.topics.erased.history.rows.Range(erasureKey{id, time + 1}, erasureKey{id, math.MaxInt64})
}

// rememberErasure adds an erasure with ranges or keys to the history.
func (s *topics) rememberErasure(e *manifest.Erase) {
	h := &s.erased.history
	t := s.byID.Edit(e.Topic)
	// The leader repeats an entry that has many jobs.
	if last := h.rows.Get(erasureKey{t.ID, t.Erasures.Last}); last != nil && last.isRepeatedBy(e) {
		return
	}
	t.Erasures.Last = max(e.Time, t.Erasures.Last+1)
	if t.IsCopy() {
		t.Erasures.LastAsCopy = t.Erasures.Last
	}
	h.weight += h.rows.Insert(PastErasure{t.ID, t.Erasures.Last, slices.Clone(e.Ranges), e.IsAll, slices.Clone(e.Keys)}).weight()
	if h.weight > maxHistoryWeight {
		s.forgetErasures(maxHistoryWeight / 4 * 3)
	}
}

// forgetErasures drops the oldest erasures, until the rest has at most that weight.
func (s *topics) forgetErasures(weight int) {
	h := &s.erased.history
	for _, e := range slices.SortedStableFunc(h.rows.All, func(a, b *PastErasure) int { return cmp.Compare(a.Time, b.Time) }) {
		if h.weight <= weight {
			return
		}
		if s.byID.Get(e.Topic) != nil {
			s.byID.Edit(e.Topic).Erasures.Forgotten = e.Time
		}
		h.weight -= e.weight()
		h.rows.Delete(e.key())
	}
}
