package offline

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Topic is a topic of a stopped node. It has the records [Lowest, Next).
type Topic struct {
	machine.Topic
	Lowest    record.Offset
	Consumers []export.Consumer // sorted
}

// State describes the replicated state of a stopped node.
type State struct {
	Format   int // 0: unknown
	Tables   []Table
	Topics   []Topic // sorted by name; none if the cluster has not enabled topics
	Lowest   record.Position
	Manifest manifest.Manifest
}

// Table is a table of the replicated state.
type Table struct {
	Name string `json:"name"`
	Rows int    `json:"rows"`
}

// State returns the state as of the given commit index, or of the last entry before corruption.
func (o *Node) State(commit uint64) (s State, _ error) {
	m, commit, err := o.committedState(commit)
	if errors.As(err, new(corruptionError)) {
		err = nil
	}
	if err != nil || m == nil {
		return s, err
	}
	s.Format = m.Format()
	s.Lowest = m.Lowest
	s.Manifest = m.Manifest()
	for name, rows := range m.Tables {
		s.Tables = append(s.Tables, Table{name, rows})
	}
	if m.HasTopics() {
		s.Topics, err = o.topicsWithLowest(m, commit)
	}
	return s, err
}

// topicsWithLowest takes the lowest offsets from the indexes of the packs and the log, or from the records where those lack a topic.
func (o *Node) topicsWithLowest(m *machine.Machine, commit uint64) (_ []Topic, err error) {
	topics := o.topicsOf(m)
	search := newLowestSearch(topics)
	isRestInLog := o.searchPacks(m, search)
	if isRestInLog {
		err = o.Store.Log.OffsetRecords(func(r *commitlog.OffsetRecord) error {
			search.observe(r.Link.Topic, record.Position(r.FirstOffset), record.Offset(r.Link.Offset), r.Count)
			return nil
		})
	}
	if err == nil && len(search) > 0 {
		x := exporter{records: o.recordsOf(m, commit, nil), node: o, topics: topics, begin: floorOf(topics)}
		err = x.findFirst(0)
		if errors.As(err, new(corruptionError)) {
			err = nil // list the topics even if the log is corrupt
		}
	}
	includeFirstHoles(topics)
	return topics, err
}

// searchPacks finds the lowest offsets that lie in packs. It reports whether the others must lie in the log.
func (o *Node) searchPacks(m *machine.Machine, search lowestSearch) (isComplete bool) {
	isComplete = !o.startsLate(m)
	for id, t := range search {
		runs := m.Manifest().Runs.Between(t.Floor, t.PositionAfter)
		b, err := o.Packs.Find(runs, id, t.Floor, math.MinInt64)
		if needsBucket(err) {
			b, err = o.startOfChunk(runs, t)
		}
		isComplete = isComplete && err == nil
		if b != nil {
			search.observe(id, b.Position, b.First, b.Count)
		}
	}
	return isComplete
}

// startOfChunk estimates a topic's first record from the indexes. Its offset is too low if retention has cut into a chunk.
func (o *Node) startOfChunk(runs manifest.Runs, t *Topic) (*pack.Batch, error) {
	for i := range runs {
		for k, err := range o.Packs.Chunks(&runs[i], t.ID, t.Floor, nil) {
			if err != nil {
				return nil, err
			}
			return &pack.Batch{Batch: record.Batch{First: k.First, Position: max(k.Position, t.Floor), Count: 1}}, nil
		}
	}
	return nil, nil
}

// corruptionError reports that the state machine cannot get past an entry.
type corruptionError struct{ index uint64 }

func (e corruptionError) Error() string {
	return fmt.Sprintf("entry %d is corrupt or missing; logd inspect verify shows the details", e.index)
}

// stateAt returns the state machine as of the given commit index. With a corruptionError it returns the state before the
// corruption, or nil if that is unknown.
func (o *Node) stateAt(commit uint64) (*machine.Machine, error) {
	r, err := o.replayerBefore(commit+1, false)
	if err != nil {
		return nil, err
	}
	m := r.m
	err = o.replayCommitted(r, commit, func(*Entry) error { return nil })
	// A machine that has failed within an entry has applied only a part of it.
	if r.failed {
		m = nil
	}
	return m, err
}

// replayCommitted passes the entries up to the commit index to the callback, and stops early if the callback returns
// errStopWalk. It returns a corruptionError at the first entry that it cannot apply.
func (o *Node) replayCommitted(r *replayer, commit uint64, each func(*Entry) error) error {
	applied := r.lastIndex
	if r.m != nil && applied >= commit {
		return nil
	}
	err := o.replay(r, func(e *Entry) error {
		if r.m == nil {
			return corruptionError{applied + 1}
		}
		applied = e.Index
		if err := each(e); err != nil || applied < commit {
			return err
		}
		return errStopWalk
	})
	if errors.Is(err, errStopWalk) {
		return nil
	}
	return cmp.Or[error](err, corruptionError{applied + 1})
}

// topicsOf returns the topics of m, sorted by name. If a topic's lowest offset can only be found from its batches,
// Lowest is set to Next (see lowestSearch).
func (o *Node) topicsOf(m *machine.Machine) (topics []Topic) {
	consumers := map[string][]export.Consumer{}
	for c := range m.Consumers() {
		consumers[c.Topic] = append(consumers[c.Topic], export.NewConsumer(c.Progress, c.Jobs))
	}
	for t := range m.Topics() {
		t.Floor = max(t.Floor, m.Lowest)
		// Older formats have no packs, so no record precedes the log.
		if m.Format() < entry.FormatTables {
			t.Floor = max(t.Floor, o.logStart())
		}
		lowest := t.Next
		if t.ID == record.DefaultTopicID && (!m.HasTopics() || t.Floor < m.Summary().Split) {
			lowest = record.Offset(t.Floor)
		}
		topics = append(topics, Topic{t, lowest, consumers[t.Name]})
	}
	slices.SortFunc(topics, func(a, b Topic) int { return cmp.Compare(a.Name, b.Name) })
	return topics
}

// lowestSearch holds, by id, the topics whose lowest offset is not known yet.
type lowestSearch map[uint64]*Topic

func newLowestSearch(topics []Topic) lowestSearch {
	s := lowestSearch{}
	for i := range topics {
		if t := &topics[i]; t.HasRecords() && t.Lowest == t.Next {
			s[t.ID] = t
		}
	}
	return s
}

// observe sets the Lowest of a topic if the given batch contains the topic's lowest record. The caller passes batches
// in log order.
func (s lowestSearch) observe(id uint64, at record.Position, first record.Offset, count uint32) {
	if t := s[id]; t != nil && at+record.Position(count) > t.Floor {
		t.Lowest = first + record.Offset(max(at, t.Floor)-at)
		delete(s, id)
	}
}

// floorOf returns a position at or below all records of the topics.
func floorOf(topics []Topic) record.Position {
	floor := record.Position(math.MaxUint64)
	for i := range topics {
		if topics[i].HasPins() {
			floor = min(floor, topics[i].Pins.Floor)
		} else if topics[i].HasRecords() {
			floor = min(floor, topics[i].Floor)
		}
	}
	return floor
}

// PositionBefore returns a position at or below that of the topic's record at offset. It is the closest one that the
// checkpoints provide.
func (o *Node) PositionBefore(topic string, offset record.Offset) (record.Position, error) {
	for _, c := range slices.Backward(o.Store.Checkpoints) {
		if c.Damage != "" {
			continue
		}
		m, err := o.machineAt(&c)
		if err != nil {
			return 0, err
		}
		if t, ok := m.Topic(topic); ok && t.Next <= offset {
			return m.Next, nil
		}
	}
	return 0, nil
}
