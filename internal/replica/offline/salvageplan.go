package offline

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/offline/salvage"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Salvage is what is left of a node with a corrupt log. Its exported fields say what is lost.
type Salvage struct {
	Lost []Loss // these records become placeholders, or holes if a transaction may have written them

	// Entries are the lost entries whose effects no checkpoint has. Without any, the following fields are zero.
	Entries []LostEntries
	// Unproven counts the records, by topic, that follow a lost entry and the end of the offset index. They are left out, since
	// they may have been refused. The first is in the entry UnprovenFrom.
	Unproven     map[string]uint64
	UnprovenFrom uint64
	IsEndUnknown bool                          // lost entries may have had records that the index lacks
	Suspended    map[string]record.TopicConfig // the last known settings of the topics that now keep everything
	Unnamed      []string                      // the made-up names of topics
	Recreated    []record.Consumer             // see salvage.State
	HasLostSwaps bool                          // packs are missing, and the others are taken for their successors

	state   *salvage.State
	records *records
	logRun  *storedRun // stands for the records that only the log has
	names   map[uint64]string
}

// LostEntries is a range of lost entries. They were written between two times, which are zero if unknown.
type LostEntries struct {
	First, Last   uint64
	After, Before time.Time
}

// The limits of a topic whose retention is suspended. An age of 0 would hand it to the cluster's retention.
const (
	SuspendedAge  = 36500 * 24 * time.Hour
	suspendedSize = 1 << 50
)

// NeedsSalvage reports whether Verify has found the log corrupt, or a salvage is unfinished.
func (o *Node) NeedsSalvage(v *Verdict) bool {
	if o.Task != nil {
		return o.IsSalvaging()
	}
	_, isCorrupt := o.DamagedEntry(v)
	return isCorrupt || errors.As(v.Next.Refused, new(*commitlog.CorruptError))
}

// Salvage finds out what is left of the node, and changes nothing. All entries count as committed. progress is as for Verify.
func (o *Node) Salvage(progress func(index, last uint64) error) (*Salvage, error) {
	if a, b, found := findDuplicateSegments(o.Store.Log.Segments); found {
		return nil, duplicateSegmentsError(a, b)
	}
	s := &Salvage{names: map[uint64]string{}}
	p, err := s.replayState(o)
	if err == nil && p.lost != nil {
		p, err = s.replayState(o) // with the names that the first pass has learnt
	}
	if err != nil {
		return nil, err
	}
	s.state = p.beginSalvage()
	s.Unnamed = s.state.Finish(p.last, p.term)
	s.Entries = p.lost
	s.IsEndUnknown = p.isEndUnknown
	s.Unproven = p.unproven
	s.UnprovenFrom = p.unprovenFrom
	s.Recreated = s.state.Recreated
	if s.state.HasLostChanges {
		s.suspendRetention(p.m)
	}
	s.selectPackFiles(o, p.m)
	s.records = o.recordsOf(p.m, p.last, progress)
	s.records.salvaged = s
	if err := s.examineRuns(); err != nil {
		return nil, err
	}
	return s, s.findLosses()
}

// replayState passes the entries after the newest checkpoint.
func (s *Salvage) replayState(o *Node) (*logPass, error) {
	from, err := o.replayerBefore(math.MaxUint64, false)
	if err != nil {
		return nil, err
	}
	p := &logPass{o: o, names: s.names, progress: func(uint64) error { return nil }}
	return p, p.run(from)
}

// suspendRetention makes all topics keep everything. A lost entry may have raised the limits of any, and the node would apply
// the older ones as soon as it starts.
func (s *Salvage) suspendRetention(m *machine.Machine) {
	s.Suspended = map[string]record.TopicConfig{}
	for _, t := range slices.Collect(m.Topics()) {
		if record.BaseTopic(t.Name) == t.Name { // one command sets all partitions
			s.Suspended[t.Name] = t.Config
		}
		all := record.TopicConfig{
			RetainAge: SuspendedAge, KeepUnfinished: t.Config.KeepUnfinished, TombstoneAge: t.Config.TombstoneAge,
			Partitions: t.Config.Partitions, CompactionLag: t.Config.CompactionLag, Compression: t.Config.Compression,
		}
		if t.Config.AppendOnly {
			all.AppendOnly = true
			all.RetainAge = machine.SuspendedAppendOnlyAge
		}
		if all.KeepUnfinished { // it needs a size
			all.RetainSize = suspendedSize
		}
		if t.HasKeys() {
			all.Keys = record.KeysHistory
			all.TombstoneAge = SuspendedAge
		}
		s.state.Configure(t.ID, all)
	}
}

// selectPackFiles sets the files that may stand in for missing packs.
func (s *Salvage) selectPackFiles(o *Node, m *machine.Machine) {
	if o.bucket != nil && s.state.HasLostChanges { // the output of a lost swap may be evicted
		var known manifest.Number
		if from, err := o.replayerBefore(math.MaxUint64, false); err == nil {
			known = from.m.Manifest().Last
		}
		for name, size := range o.bucket.sizes {
			if f, ok := pack.FileOf(bucket.Object{Name: name, Size: size}); ok && f.Compare(known) > 0 && o.Packs.IsEvicted(f) {
				o.packFiles = append(o.packFiles, f)
			}
		}
	}
	// An interrupted salvage has left files of a later term, whose placeholders would hide the losses.
	o.packFiles = slices.DeleteFunc(o.packFiles, func(f manifest.File) bool { return f.Term > max(m.Term(), o.Store.Term) })
}

// examineRuns checks the packs, and adds runs until they cover all positions.
func (s *Salvage) examineRuns() error {
	r := s.records
	var all []*storedRun
	var end record.Position
	s.logRun = &storedRun{Run: manifest.Run{From: r.logFrom, To: r.m.Next}, isExamined: true, isLogCorrupt: true, needsRepack: true}
	for _, run := range append(r.runs, s.logRun) {
		if err := r.progress(0, r.through); err != nil {
			return err
		}
		if err := r.examine(run); err != nil {
			return err
		}
		if s.isReplaced(run) {
			// The log is no substitute, since a lost erasure may have been the reason for the swap.
			*run = storedRun{Run: run.Run, isExamined: true, readable: run.readable, needsRepack: true}
			s.HasLostSwaps = true
		}
		if end < run.From {
			all = append(all, &storedRun{Run: manifest.Run{From: end, To: run.From}, isExamined: true})
		}
		all = append(all, run)
		end = run.To
	}
	if s.HasLostSwaps {
		s.state.AllowHoles()
	}
	r.runs = all
	r.logFrom = end
	return nil
}

// isReplaced reports whether a lost swap explains all that a run lacks.
func (s *Salvage) isReplaced(run *storedRun) bool {
	lacksIndex := run.isUnnamed || len(run.faults) > 0 && run.faults[0].file.IsIndex
	if !s.state.HasLostChanges || !lacksIndex {
		return false
	}
	return !slices.ContainsFunc(run.faults, func(f fault) bool { return !errors.Is(f.err, pack.ErrMissing) }) && s.hasSuccessors(run)
}

// hasSuccessors reports whether the node can read every chunk that newer indexes list for the positions of a run.
func (s *Salvage) hasSuccessors(run *storedRun) bool {
	o := s.records.o
	found, _ := o.carve(slices.Clip(s.records.spares()), run.Packs) // after an error, all chunks count as unreadable
	isReadable := map[pack.Span]bool{}
	for _, k := range found {
		isReadable[k.Span] = true
	}
	anyPacks := make([]manifest.File, manifest.MaxPacks) // only the lost swap has named them
	for _, f := range o.UnusedFiles(s.records.m.Manifest().Runs) {
		if !f.IsIndex || f.Compare(run.Index.Number) <= 0 {
			continue
		}
		for k, err := range o.Packs.AllChunks(&manifest.Run{To: math.MaxUint64, Index: f, Packs: anyPacks}) {
			if err != nil {
				return false
			}
			if k.Position < run.To && k.End > run.From && !isReadable[k.Span] {
				return false
			}
		}
	}
	return true
}

// findLosses sets Lost, and marks the runs that have to get placeholders.
func (s *Salvage) findLosses() error {
	r := s.records
	r.onLost = retainedOnly(r.rules(nil), func(b *pack.Batch) error {
		if t, isTopic := r.m.TopicByID(b.Topic); isTopic && !b.IsHole() { // abortedLosses has the rest
			s.Lost = append(s.Lost, Loss{Topic: t.Name, First: b.First, Next: b.Next(), HasKeys: t.HasKeys()})
		}
		return nil
	})
	gaps, err := r.losses()
	r.onLost = nil
	if err != nil {
		return err
	}
	for _, l := range gaps { // after a lost trim, even intact runs have gaps
		for _, run := range r.runs {
			if s.state.HasLostChanges && !l.IsOldest && l.mayLieIn(run) {
				run.needsRepack = true
			}
		}
	}
	s.Lost = joinLosses(slices.Concat(s.Lost, gaps, s.abortedLosses()))
	return nil
}

// joinLosses sorts losses, and joins those that touch.
func joinLosses(all []Loss) (joined []Loss) {
	slices.SortFunc(all, func(a, b Loss) int { return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.First, b.First)) })
	for _, l := range all {
		if n := len(joined) - 1; n >= 0 && joined[n].Topic == l.Topic && joined[n].Next >= l.First {
			joined[n].Next = max(joined[n].Next, l.Next)
		} else {
			joined = append(joined, l)
		}
	}
	return joined
}

// walkLog is records.walkLog for a corrupt log. It visits placeholders for the lost batches that the offset index has.
func (s *Salvage) walkLog(from, to record.Position, visit visitor) error {
	r := s.records
	if from >= min(to, r.m.Next) {
		return nil
	}
	start, err := r.o.replayerBefore(uint64(from), true)
	if err != nil {
		return err
	}
	errPassed := errors.New("passed the range")
	p := logPass{o: r.o, names: s.names, progress: func(index uint64) error { return r.progress(index, r.through) }}
	p.onGap = func(from, to record.Position) {
		s.logRun.unreadable = append(s.logRun.unreadable, pack.Span{Position: from, End: to})
	}
	p.onBatch = func(b *pack.Batch, isLost bool) error {
		switch {
		case b.Position >= to:
			return errPassed
		case b.PositionAfter() <= from:
			return nil
		case !isLost:
			return visit(b)
		case r.onLost != nil:
			if err := visitPlaceholders(*b, r.onLost); err != nil {
				return err
			}
		}
		return visitPlaceholders(*b, visit)
	}
	if err := p.run(start); !errors.Is(err, errPassed) {
		return err
	}
	return nil
}

func duplicateSegmentsError(a, b string) error {
	return fmt.Errorf("%s and %s begin at the same entry, so one of them belongs to another log: move that one away", a, b)
}
