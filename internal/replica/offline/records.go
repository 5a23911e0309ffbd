package offline

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// records reads the records of one state in the order of their positions, from the packs and then from the log. It also
// returns deleted and erased records that a file still has.
type records struct {
	o        *Node
	m        *machine.Machine
	through  uint64                         // the last entry to read
	progress func(index, last uint64) error // never nil
	runs     []*storedRun
	logFrom  record.Position              // where the runs end
	spares   func() []pack.Found          // the chunks of the packs that no run names
	deleted  map[pack.KeyID]record.Offset // the newest tombstones that compaction has used, as far as the log has them; nil: not read yet

	aborts       map[record.Transaction]bool // the transactions whose abort is in the log; nil: not read yet
	hiddenRanges *manifest.Aborted           // see hidden; nil: not computed yet

	packedOnly uint64 // how many records losses has read below the log's start

	salvaged *Salvage // if set, the runs also cover the log, which may be corrupt
	onLost   visitor  // gets the placeholders for that log's lost batches; may be nil
}

// visitor receives a batch that is valid until it returns. It may return errStopWalk.
type visitor func(*pack.Batch) error

func allTopics(uint64) bool { return true }

func (o *Node) logStart() record.Position { return record.Position(o.Store.Log.Start.Offset) }

// startsLate reports whether records may have left the log for packs of which m does not know.
func (o *Node) startsLate(m *machine.Machine) bool {
	return m.Format() >= entry.FormatTables && o.logStart() > m.LogFloor()
}

func (o *Node) recordsOf(m *machine.Machine, through uint64, progress func(index, last uint64) error) *records {
	r := &records{o: o, m: m, through: through, progress: progress, logFrom: m.Manifest().Packed, spares: o.spareChunks(m.Manifest().Runs)}
	if progress == nil {
		r.progress = func(_, _ uint64) error { return nil }
	}
	for _, run := range m.Manifest().Runs {
		r.runs = append(r.runs, &storedRun{Run: run})
	}
	if o.startsLate(m) {
		unnamed := &storedRun{Run: manifest.Run{From: r.logFrom, To: o.logStart()}, isUnnamed: true}
		r.runs = append(r.runs, unnamed)
		r.logFrom = unnamed.To
	}
	return r
}

// walk visits the batches that end after a position. It may skip the topics that are not wanted.
func (r *records) walk(from record.Position, wants func(topic uint64) bool, visit visitor) error {
	if err := r.walkRuns(from, wants, visit); err != nil {
		return err
	}
	return r.walkLog(max(from, r.logFrom), math.MaxUint64, visit)
}

func (r *records) walkRuns(from record.Position, wants func(topic uint64) bool, visit visitor) error {
	for _, run := range r.runs {
		if run.To > from {
			if err := r.walkRun(run, from, wants, visit); err != nil {
				return err
			}
		}
	}
	return nil
}

// walkRun reads a corrupt run from the log as far as possible, and otherwise from the chunks that are left.
func (r *records) walkRun(run *storedRun, from record.Position, wants func(topic uint64) bool, visit visitor) error {
	if err := r.examine(run); err != nil {
		return err
	}
	at := max(from, run.From)
	if r.salvaged != nil && run == r.salvaged.logRun {
		return r.walkLog(at, run.To, visit)
	}
	if split := max(at, r.o.logStart()); run.isCorrupt() && split < run.To {
		if err := r.walkChunks(run.readable, at, split, wants, visit); err != nil {
			return err
		}
		filtered, err := r.withoutDeleted(visit)
		if err == nil {
			filtered, err = r.withoutAborted(filtered)
		}
		if err != nil {
			return err
		}
		at = split
		err = r.walkLog(split, run.To, func(b *pack.Batch) error {
			at = b.PositionAfter()
			return filtered(b)
		})
		run.isLogCorrupt = errors.As(err, new(corruptionError))
		if !run.isLogCorrupt {
			return err
		}
	}
	return r.walkChunks(run.readable, at, run.To, wants, visit)
}

// walkChunks reads at most one run.
func (r *records) walkChunks(runs manifest.Runs, from, to record.Position, wants func(topic uint64) bool, visit visitor) error {
	if len(runs) == 0 || from >= to {
		return nil
	}
	scanner, err := r.o.Packs.Scan(&runs[0], func(topic uint64) record.Position {
		if wants(topic) {
			return from
		}
		return math.MaxUint64
	})
	if err != nil {
		return err
	}
	var end record.Position
	for {
		b, err := scanner.Next()
		if b == nil || b.Position >= to {
			return err
		}
		// Salvaged chunks can overlap, and no record may be visited twice.
		if b.Position < end {
			b = new(*b)
			n := uint32(end - b.Position)
			if len(b.Records) > 0 {
				b.Records = record.Slice(b.Records, uint64(n), uint64(b.Count))
			}
			b.First += record.Offset(n)
			b.Position = end
			b.Count -= n
		}
		end = b.PositionAfter()
		if err := r.progress(b.Index, r.through); err != nil {
			return err
		}
		if err := visit(b); err != nil {
			return err
		}
	}
}

func (r *records) walkLog(from, to record.Position, visit visitor) error {
	if r.salvaged != nil {
		return r.salvaged.walkLog(from, to, visit)
	}
	replayer, err := r.o.replayerBefore(uint64(from), true)
	if err != nil {
		return err
	}
	var result error // replayCommitted would hide errStopWalk
	err = r.o.replayCommitted(replayer, r.through, func(e *Entry) error {
		batches, err := catalog.BatchesOf(e.Data, e.accepted)
		result = err
		if result == nil {
			result = r.progress(e.Index, r.through)
		}
		for i := 0; i < len(batches) && result == nil; i++ {
			if b := &batches[i]; b.PositionAfter() > from && b.Position < to {
				result = visit(b)
			}
		}
		if result != nil || replayer.m.Next >= to {
			return errStopWalk
		}
		return nil
	})
	return cmp.Or(result, err)
}

// committedState is stateAt for the commit index that the node has stored. That index can precede a swap on which the node
// has already acted. The files that it has removed then show the swap to be committed, and the returned index is higher.
func (o *Node) committedState(commit uint64) (*machine.Machine, uint64, error) {
	m, err := o.stateAt(commit)
	if err != nil || !o.startsLate(m) && o.Packs.Missing(m.Manifest().Runs) == nil {
		return m, commit, err
	}
	floor := m.LogFloor()
	before := m.Manifest().Runs
	err = o.replayCommitted(&replayer{m: m, lastIndex: commit}, math.MaxUint64, func(e *Entry) error {
		after := m.Manifest().Runs
		if floor < min(m.LogFloor(), o.logStart()) || e.control.Swap != nil && o.hasRemoved(before, after) {
			commit = e.Index
		}
		floor = m.LogFloor()
		before = after
		return nil
	})
	if errors.As(err, new(corruptionError)) { // the log's end, at the latest
		m, err = o.stateAt(commit)
	}
	return m, commit, err
}

// hasRemoved reports whether the node lacks a file that only the earlier runs name.
func (o *Node) hasRemoved(before, after manifest.Runs) bool {
	needed := o.Packs.Missing(after)
	return slices.ContainsFunc(o.Packs.Missing(before), func(f manifest.File) bool { return !f.IsKeys && !o.Packs.IsCorrupt(f) && !slices.Contains(needed, f) })
}

// Records shows what the entries of a node do not: the records that have left its log, and which records are erased.
type Records struct {
	records *records // nil if the state is unknown
	erased  manifest.Erasures
}

// Records reads the newest state that the node has.
func (o *Node) Records() (r Records, _ error) {
	defer o.restoreFindings(o.findings)
	m, err := o.stateAt(math.MaxUint64 - 1)
	if !errors.As(err, new(corruptionError)) { // the log's end, at the latest
		return r, err
	}
	if m != nil {
		r.records = o.recordsOf(m, m.Applied, nil)
	}
	r.erased, err = o.erasures(m)
	return r, err
}

// Packed passes the retained batches below the log's start to the callback, with their topic and the index file of their run. If a topic is named, it
// passes only its batches, from about that offset on. It adds missing and corrupt files to Findings.
func (s Records) Packed(topic string, from record.Offset, each func(topic, file string, b *pack.Batch) error) error {
	r := s.records
	if r == nil || r.runs == nil {
		return nil
	}
	only, _ := r.m.Topic(topic)
	wants := func(id uint64) bool { return topic == "" || id == only.ID }
	begin := r.packedPosition(only.ID, from)
	for _, run := range r.runs {
		if run.To <= begin || run.From >= r.o.logStart() {
			continue
		}
		if err := r.examine(run); err != nil {
			return err
		}
		r.reportFaults(run, true)
		file := pack.Name(run.Index)
		err := r.walkChunks(run.readable, max(begin, run.From), min(run.To, r.o.logStart()), wants, retainedOnly(r.rules(s.erased), func(b *pack.Batch) error {
			if b.Topic == record.OutcomesTopicID {
				return nil
			}
			t, _ := r.m.TopicByID(b.Topic)
			return each(t.Name, file, b)
		}))
		if err != nil {
			return err
		}
	}
	return nil
}

// packedPosition returns the position of the batch with a topic's offset, or 0 if no pack shows it.
func (r *records) packedPosition(topic uint64, offset record.Offset) record.Position {
	if found, _ := r.o.Packs.Read(r.m.Manifest().Runs, topic, offset, 0); len(found) > 0 {
		return found[0].Position
	}
	return 0
}

// rules returns the rules of the state, with other erasures. Open records count as aborted.
func (r *records) rules(erased manifest.Erasures) manifest.Rules {
	hidden := r.hidden()
	return manifest.Rules(func(topic uint64) manifest.Rule {
		rule := r.m.Rule(topic)
		rule.Erased = erased
		rule.Aborted = hidden
		return rule
	}).Frozen()
}

func retainedOnly(rules manifest.Rules, visit visitor) visitor {
	retained := pack.Retained(rules)
	return func(b *pack.Batch) (err error) {
		retained(b, func(piece *pack.Batch) {
			if err == nil {
				err = visit(piece)
			}
		})
		return err
	}
}
