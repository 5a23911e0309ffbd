package offline

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// ExportResult says what an export holds.
type ExportResult struct {
	Topics    []export.Topic
	Consumers []export.Consumer // as the node has them
	Batches   uint64
	Records   uint64
	Commit    uint64   // entry up to which this node knows the log to be committed
	Through   uint64   // the last entry that the export covers
	Last      uint64   // the last entry of which the directory has any evidence, corrupt or not
	Damaged   bool     // entries after Commit are corrupt or missing
	Salvage   *Salvage // with AcceptDamage: what the whole node has lost

	MayLackRecords bool     // an entry after Through has records, or is corrupt or missing
	BeingRestored  []string // the selected topics that are left out, because their restore is unfinished
}

// Selection says what to export.
type Selection struct {
	Topic    string        // "": all
	From, To record.Offset // as for export.Narrow
	// Uncommitted adds the entries that the node does not know to be committed, as a rebuild would.
	Uncommitted bool
	// AcceptDamage exports what Salvage finds, with placeholders for lost records. It implies Uncommitted.
	AcceptDamage bool

	withLetters bool  // Topic also selects its dead letters
	madeAt      int64 // the time for the header; 0: that of the last entry
}

// has reports whether the export has the records of the named row.
func (s *Selection) has(row string) bool {
	return export.Scope(s.Topic).Has(row) || s.withLetters && entry.Patterns{s.Topic}.Match(row)
}

// Export writes the selected records, cursors and queues to w. The cluster may have newer ones than this node. Corruption,
// or a missing record, is an error. The output then lacks its end marker and is not a valid export.
func (o *Node) Export(w io.Writer, s Selection, progress func(index, last uint64) error) (ExportResult, error) {
	// An unfinished import or restore has only a part of its records, and their export would look complete.
	if o.Task != nil && o.Task.Kind != datadir.TaskRebuild && !o.IsSalvaging() {
		return ExportResult{}, &datadir.UnfinishedError{Dir: o.dir, Kind: o.Task.Kind}
	}
	x := exporter{node: o, selection: s, progress: progress}
	err := x.findEnd(s.Uncommitted)
	if err == nil && s.AcceptDamage {
		x.Salvage, err = o.Salvage(progress)
	}
	if err == nil {
		err = x.plan(export.Scope(s.Topic), s.From, s.To)
	}
	if err == nil {
		err = x.write(w)
	}
	if err == nil && x.Salvage == nil && x.Last > x.Through {
		x.MayLackRecords, err = o.mayHaveRecords(x.Through+1, x.Last)
	}
	return x.ExportResult, err
}

// mayHaveRecords reports false only if all entries from first to last are intact, and none has a record.
func (o *Node) mayHaveRecords(first, last uint64) (bool, error) {
	var without uint64
	err := o.Store.Log.Frames(first, func(f *commitlog.Frame) error {
		hasRecords := f.Damaged
		if !f.Damaged && raft.LogType(f.Type) == raft.LogCommand && !entry.IsControl(f.Data) {
			err := entry.BatchesAsStored(f.Data, func(b *entry.Batch) { hasRecords = hasRecords || b.Count > 0 })
			hasRecords = hasRecords || err != nil
		}
		if !hasRecords && first <= f.Index && f.Index <= last {
			without++
		}
		return nil
	})
	return without < last-first+1, err
}

// exporter is one run of Export.
type exporter struct {
	ExportResult
	node      *Node
	selection Selection
	records   *records
	progress  func(index, last uint64) error // may be nil
	topics    []Topic                        // in the order of ExportResult.Topics
	needed    []export.Topic                 // exported without records; see export.Scope.Needs
	begin     record.Position                // no record of the export lies below it
}

// plan determines the topics to export and their offsets. It reads only as much of the log as the range [from, to)
// needs, so that an operator can save the records on both sides of corruption.
func (x *exporter) plan(scope export.Scope, from, to record.Offset) error {
	corruption := x.openRecords()
	// Without an upper bound, the export would end at the corruption, and look complete.
	if x.records == nil || corruption != nil && to == math.MaxUint64 {
		return corruption
	}
	m := x.records.m
	links := m.Links()
	x.topics = slices.DeleteFunc(x.node.topicsOf(m), func(t Topic) bool { return !x.selection.has(t.Name) || t.IsPartlyRestored(links) })
	for _, l := range links {
		if !l.IsRestore || l.State != entry.Follow || !x.selection.has(l.Patterns[0]) {
			continue
		}
		// A topic that is about to be replaced is still there.
		if !slices.ContainsFunc(x.topics, func(t Topic) bool { return t.Name == l.Patterns[0] }) {
			x.BeingRestored = append(x.BeingRestored, l.Patterns[0])
		}
	}
	if len(x.topics) == 0 {
		return errors.Join(fmt.Errorf("this node knows no topic %q", scope), corruption)
	}
	x.begin = floorOf(x.topics)
	if err := x.refuseLosses(from, to); err != nil {
		return err
	}
	if err := x.findFirst(from); err != nil {
		return err
	}
	doubtful, err := x.findDoubtful()
	if err != nil {
		return err
	}
	includeFirstHoles(x.topics)
	for _, t := range x.topics {
		saved := export.Topic{
			Name: t.Name, First: t.Lowest, Next: t.Next, Config: t.Config, ID: t.ID,
			Clean: t.Keys.CleanForBackup(), Horizon: t.Keys.Horizon, AppendOnlyFrom: t.AppendOnlyFrom, KafkaSettings: t.KafkaSettings,
			DoubtfulBefore: max(doubtful[t.ID], t.Keys.Partition.DoubtfulBefore), RevivedBefore: t.Keys.Partition.RevivedBefore,
			EndsWithErasedKey: t.EndsWithErasedKey(), HasTransactions: t.Transactions.IsUsed, KeepsNulls: t.KeepsNulls(), DeletedQueues: t.DeletedQueues,
			AgeRaises: t.AgeRaises,
		}
		if t.HasPins() {
			saved.First = min(t.Pins.From, t.Next)
			saved.Floor = min(t.Pins.To, t.Next)
		}
		saved.Gaps = t.Gaps().Within(saved.First, saved.Next)
		if saved.First < saved.Next { // otherwise older programs can read the export
			saved.LargestPart = t.LargestPart
		}
		x.Topics = append(x.Topics, saved)
		x.Consumers = append(x.Consumers, t.Consumers...)
	}
	if err := export.Narrow(x.Topics, from, to); err != nil {
		return errors.Join(fmt.Errorf("select from this node's committed records: %w", err), corruption)
	}
	hasQueue := slices.ContainsFunc(x.Consumers, func(c export.Consumer) bool { return c.Queue })
	for t := range m.Topics() {
		if scope.Needs(t.Name, hasQueue) && !x.selection.has(t.Name) {
			x.needed = append(x.needed, export.Topic{
				Name: t.Name, First: t.Next, Next: t.Next, Config: t.Config, ID: t.ID, AppendOnlyFrom: t.AppendOnlyFrom, KafkaSettings: t.KafkaSettings,
			})
		}
	}
	return nil
}

// openRecords sets x.records, unless the state is unknown. With a corruptionError they end before the corruption.
func (x *exporter) openRecords() error {
	if x.Salvage != nil {
		x.records = x.Salvage.records
		x.Through = x.records.through
		return nil
	}
	m, through, corruption := x.node.committedState(x.Through)
	if through > x.Through {
		x.Commit = through
		x.Through = through
	}
	if m != nil {
		x.records = x.node.recordsOf(m, through, x.progress)
	}
	return corruption
}

// refuseLosses returns an error if the packs lack a selected record. A topic would otherwise seem to begin after it.
func (x *exporter) refuseLosses(from, to record.Offset) error {
	if isCorrupt, err := x.records.hasCorruptRun(x.begin); !isCorrupt || x.Salvage != nil {
		return err
	}
	lost, err := x.records.losses()
	lost = slices.DeleteFunc(lost, func(l Loss) bool { return !x.selection.has(l.Topic) || l.Next <= from || l.First >= to })
	if len(lost) > 0 {
		return fmt.Errorf("%s: export another node, or the other records with -topic, -from and -to; logd inspect verify shows the details", describeLosses(lost))
	}
	return err
}

// findFirst sets the Lowest of each topic from the entries, since the offset index may be corrupt. If the given offset
// is not 0, the search begins near it, and Lowest is exact only if it lies above that offset.
func (x *exporter) findFirst(from record.Offset) error {
	if t := &x.topics[0]; from > 0 && t.HasRecords() {
		near, err := x.node.PositionBefore(t.Name, min(from, t.Next-1))
		if err != nil {
			return err
		}
		x.begin = max(x.begin, near, x.records.packedPosition(t.ID, min(from, t.Next-1)))
	}
	search := newLowestSearch(x.topics)
	x.node.searchPacks(x.records.m, search)
	if len(search) == 0 {
		return nil
	}
	err := x.records.walk(x.begin, func(id uint64) bool { return search[id] != nil }, func(b *pack.Batch) error {
		search.observe(b.Topic, b.Position, b.First, b.Count)
		if len(search) == 0 {
			return errStopWalk
		}
		return nil
	})
	if errors.Is(err, errStopWalk) {
		return nil
	}
	for _, t := range search {
		if err == nil && t.PositionAfter > x.records.logFrom { // otherwise a rebuild may have lost them all
			return errLacksRecords
		}
	}
	return err
}

var errLacksRecords = errors.New("the entries lack records that a checkpoint counts; logd inspect verify says more")

// lastEntryTime returns the time up to which the export is complete, or 0 if that is unknown. The node may have stopped long ago,
// and a restore goes by that time for ages and for the erasures that the file lacks.
func (x *exporter) lastEntryTime() (at int64) {
	_ = x.node.Store.Log.Frames(x.Through, func(f *commitlog.Frame) error { // the export itself reports corruption
		if f.Index < x.Through {
			return nil
		}
		if f.Index == x.Through && !f.Damaged {
			at = f.AppendedAt
		}
		return errStopWalk
	})
	return at
}

func (x *exporter) write(w io.Writer) error {
	header := export.NewHeader(x.node.Cluster, export.Join(x.Topics, x.needed), x.Consumers...)
	header.MadeAt = cmp.Or(x.selection.madeAt, x.lastEntryTime(), header.MadeAt)
	out, err := export.NewWriter(w, header)
	if err != nil {
		return err
	}
	// Segments and packs keep erased records until their purge, and an export must not copy them.
	erased, err := x.node.erasures(x.records.m)
	if err != nil {
		return err
	}
	missing := make(map[uint64]export.Topic, len(x.Topics))
	for _, t := range x.Topics {
		if out.Next(t.Name) < t.Next {
			missing[t.ID] = t
		}
	}
	visit := retainedOnly(x.records.rules(erased), func(b *pack.Batch) error {
		t, ok := missing[b.Topic]
		if !ok {
			return nil
		}
		if err := x.addHoles(out, &t, b.First, b.Timestamp); err != nil {
			return err
		}
		batch := export.Batch{Topic: t.Name, FirstOffset: b.First, Count: b.Count, Timestamp: b.Timestamp, Records: b.Records}
		if b.Has(t.Next-1) && len(b.Records) > 0 { // a header of version 1 has no end
			batch.Cut(t.Next)
		}
		_, err := out.Select(batch)
		if out.Next(t.Name) == t.Next {
			delete(missing, t.ID)
		}
		if err == nil && len(missing) == 0 {
			return errStopWalk
		}
		return err
	})
	if len(missing) > 0 {
		if err := x.records.walk(x.begin, func(id uint64) bool { return missing[id].ID != 0 }, visit); err != nil && !errors.Is(err, errStopWalk) {
			return err
		}
	}
	for _, t := range x.Topics {
		if err := x.addHoles(out, &t, t.Next, 0); err != nil {
			return err
		}
		if out.Next(t.Name) < t.Next {
			return errLacksRecords
		}
	}
	x.Batches = out.Batches()
	x.Records = out.Records()
	return out.End()
}

// addHoles writes the compacted offsets of t below an offset. refuseLosses has made sure that no such gap is a loss.
// In a Salvage, it fills the other gaps with placeholders.
func (x *exporter) addHoles(out *export.Writer, t *export.Topic, to record.Offset, timestamp int64) error {
	for p := range entry.Holes(t.Name, out.Next(t.Name), min(to, x.records.compactedEnd(t.ID))) {
		if _, err := out.Select(export.Batch{Topic: t.Name, FirstOffset: p.Expected, Count: p.Count, Timestamp: timestamp}); err != nil {
			return err
		}
	}
	for x.Salvage != nil && out.Next(t.Name) < min(to, t.Next) {
		first := out.Next(t.Name)
		count := uint32(min(to-first, placeholdersPerBatch))
		b := export.Batch{Topic: t.Name, FirstOffset: first, Count: count, Timestamp: cmp.Or(timestamp, time.Now().UnixNano()), Records: placeholders(count)}
		if _, err := out.Select(b); err != nil {
			return err
		}
	}
	return nil
}

// findEnd sets Commit, Through and Last.
func (x *exporter) findEnd(uncommitted bool) error {
	if a, b, found := findDuplicateSegments(x.node.Store.Log.Segments); found {
		return duplicateSegmentsError(a, b)
	}
	next, err := x.node.NextStart()
	if err != nil {
		return err
	}
	x.Commit, x.Last, err = x.node.commitAndLast(next)
	if err != nil {
		return err
	}
	x.Damaged = x.Last > x.Commit && x.node.hasCorruptEntries()
	switch {
	case !uncommitted:
		x.Through = x.Commit
	case next.Refused != nil:
		x.Through = x.Last
	default:
		x.Through = max(x.Commit, next.Last) // without an incomplete write at the end
	}
	return nil
}

// commitAndLast returns the highest index that this directory shows to be committed, and the highest index of which it
// has any evidence. It reads the frames after the newest checkpoint, because NextStart has little information if the
// log does not open.
func (o *Node) commitAndLast(next NextStart) (commit, last uint64, err error) {
	commit = o.Store.Log.Start.Index
	for _, c := range o.Store.Checkpoints {
		if c.Damage == "" {
			commit = max(commit, c.Index)
		}
	}
	err = o.Store.Log.Frames(commit+1, func(f *commitlog.Frame) error {
		last = max(last, f.Index)
		if next.Refused != nil {
			commit = max(commit, min(f.Commit, f.Index))
		}
		return nil
	})
	commit = max(commit, next.Commit)
	for _, f := range o.findings {
		if next.Refused != nil && (f.Kind == commitlog.FindMissing || f.Kind == commitlog.FindHeader) {
			last = max(last, f.Index)
		}
		if end := o.Store.Log.End; f.Kind == commitlog.FindMissing && end != nil {
			last = max(last, end.Index)
		}
	}
	return commit, max(last, commit, next.Last), err
}

func (o *Node) hasCorruptEntries() bool {
	return slices.ContainsFunc(o.findings, func(f commitlog.Finding) bool {
		return f.Kind == commitlog.FindMissing || f.Kind == commitlog.FindHeader || f.Kind == commitlog.FindPayload
	})
}

// findDuplicateSegments returns the files of two segments in use that begin at the same entry.
func findDuplicateSegments(segments []commitlog.SegmentInfo) (a, b string, found bool) {
	for i := 1; i < len(segments); i++ {
		if s := segments[i-1]; s.State == commitlog.SegmentSealed && s.First == segments[i].First {
			return s.File, segments[i].File, true
		}
	}
	return "", "", false
}
