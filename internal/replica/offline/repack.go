package offline

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// repack writes a replacement for each corrupt run, because a rebuilt cluster has no peer to fetch it from. It returns the
// entries of the rebuild's term that put them into the manifest. After an interruption it finds only the remaining runs.
// An error from approve ends it before it writes.
func (o *Node) repack(term uint64, approve func([]Loss) error) (entries [][]byte, _ error) {
	next, err := o.NextStart()
	if err != nil {
		return nil, err
	}
	m, err := o.stateAt(next.Last)
	if errors.As(err, new(corruptionError)) { // no later entry can be applied
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	p := repacker{records: o.recordsOf(m, next.Last, nil), last: manifest.Number{Term: term}}
	if isCorrupt, err := p.hasCorruptRun(0); !isCorrupt {
		return nil, err
	}
	entries, err = p.prepare(approve)
	if err != nil {
		return nil, err
	}
	for _, run := range p.runs {
		if run.isCorrupt() {
			swap, err := p.replace(run)
			if err != nil {
				return nil, fmt.Errorf("repack the positions [%d, %d): %w", run.From, run.To, err)
			}
			entries = append(entries, entry.Swap(&swap))
		}
	}
	return entries, nil
}

// hasCorruptRun examines the runs that end after a position.
func (r *records) hasCorruptRun(from record.Position) (bool, error) {
	for _, run := range r.runs {
		if run.To <= from {
			continue
		}
		if err := r.progress(0, r.through); err != nil {
			return false, err
		}
		if err := r.examine(run); err != nil {
			return false, err
		}
		if run.isCorrupt() {
			return true, nil
		}
	}
	return false, nil
}

type repacker struct {
	*records
	disk   *pack.Store // without the overlay
	task   pack.Task
	last   manifest.Number
	filler filler
}

func (p *repacker) nextNumber() manifest.Number {
	p.last.Counter++
	return p.last
}

// prepare finds the lost records. It returns the entries that end the jobs of those which get no placeholders.
func (p *repacker) prepare(approve func([]Loss) error) (entries [][]byte, _ error) {
	lost, err := p.losses()
	if err == nil {
		err = approve(lost)
	}
	if err != nil {
		return nil, err
	}
	// The log and older packs stand in for a corrupt run, and would bring erased records back.
	erased, err := p.o.erasures(p.m)
	if err != nil {
		return nil, err
	}
	p.task = pack.Task{Rules: p.rules(erased), Planned: p.m.Applied, Pace: func() error { return nil }, NextNumber: p.nextNumber, PackBytes: pack.FlushBytes}
	p.task.WithTimestamps = p.m.Format() >= entry.FormatExtended
	p.task.SplitsChunks = p.m.Format() >= entry.Format5
	for _, l := range lost {
		rule := p.task.Rules(l.after.Topic)
		offsets := manifest.Range{From: l.First, To: l.Next}
		if !l.IsOldest {
			// Readers expect every offset above the floor, so the range must be filled (S7).
			t, _ := p.m.TopicByID(l.after.Topic)
			l.isSparse = max(t.Keys.Through, t.Keys.Clean, t.Origin.Through) > 0
			p.filler.waiting = append(p.filler.waiting, l)
		} else if rule.CountPinned(offsets) > 0 {
			data := entry.Erase(&manifest.Erase{Topic: l.after.Topic, Ranges: []manifest.Range{offsets}})
			for hasJobs := true; hasJobs; { // an entry ends a limited number
				var result machine.Result
				if _, err := p.m.Apply(p.m.Applied+1, p.last.Term, false, data, &result); err != nil {
					return nil, err
				}
				entries = append(entries, data)
				hasJobs = result.Change == machine.TooManyJobs
			}
		}
	}
	slices.SortFunc(p.filler.waiting, func(a, b Loss) int { return cmp.Compare(a.after.PositionAfter(), b.after.PositionAfter()) })
	for _, f := range append(p.o.Packs.Files(), manifest.File{Number: p.m.Manifest().Last}) {
		// An interrupted rebuild has used numbers of this term, and new files must have higher ones (S4).
		if f.Term == p.last.Term {
			p.last.Counter = max(p.last.Counter, f.Counter)
		}
	}
	p.disk, err = pack.Open(p.o.fs, p.o.dir)
	return entries, err
}

// replace packs a run in pieces that fit in memory, and joins their indexes.
func (p *repacker) replace(run *storedRun) (swap manifest.Swap, _ error) {
	pull, stop := iter.Pull2(p.filled(run))
	defer stop()
	b, readErr, hasMore := pull()
	rest := func(yield func(*pack.Batch, error) bool) {
		for hasMore && yield(b, readErr) {
			b, readErr, hasMore = pull()
		}
	}
	var pieces manifest.Runs
	for hasMore {
		piece, err := p.disk.Flush(&p.task, rest, run.From, run.To, pack.FlushBytes)
		if err != nil {
			return swap, err
		}
		pieces = append(pieces, piece.Output...)
	}
	if pieces != nil {
		joined, err := p.disk.Merge(&p.task, pieces, func(manifest.File) bool { return true })
		if err != nil {
			return swap, err
		}
		swap.Output = joined.Output
	}
	swap.Last = p.nextNumber()
	if run.isUnnamed {
		swap.From = run.From
		swap.To = run.To
	} else {
		swap.Inputs = []manifest.Number{run.Index.Number}
	}
	return swap, nil
}

// filled yields the batches of a run, with placeholders for the lost records. Call it for the runs in order.
func (p *repacker) filled(run *storedRun) iter.Seq2[*pack.Batch, error] {
	return func(yield func(*pack.Batch, error) bool) {
		at := run.From
		err := p.walkRun(run, at, allTopics, func(b *pack.Batch) error {
			if !p.filler.fill(at, b.Position, yield) {
				return errStopWalk
			}
			if !yield(b, nil) {
				return errStopWalk
			}
			at = b.PositionAfter()
			return nil
		})
		if err == nil {
			p.filler.fill(at, run.To, yield)
		} else if !errors.Is(err, errStopWalk) {
			yield(nil, err)
		}
	}
}

// filler gives unused positions to lost records, whose own are unknown. Each must lie between its neighbours in its topic.
// Serving the earliest deadline first achieves that whenever it is possible, and the original positions show that it is.
type filler struct {
	waiting []Loss // by the position after which they may begin
	open    []Loss // by the position before which they must end
}

const placeholdersPerBatch = 1000

// fill uses the positions [from, to). It returns false once yield has, or after it has yielded an error.
func (f *filler) fill(from, to record.Position, yield func(*pack.Batch, error) bool) bool {
	for from < to {
		for len(f.waiting) > 0 && f.waiting[0].after.PositionAfter() <= from {
			i, _ := slices.BinarySearchFunc(f.open, f.waiting[0], func(a, b Loss) int { return cmp.Compare(a.before, b.before) })
			f.open = slices.Insert(f.open, i, f.waiting[0])
			f.waiting = f.waiting[1:]
		}
		until := to
		if len(f.waiting) > 0 {
			until = min(to, f.waiting[0].after.PositionAfter())
		}
		if len(f.open) == 0 {
			from = until
			continue
		}
		l := &f.open[0]
		count := min(uint64(l.Next-l.First), uint64(until-from), math.MaxUint32)
		var records []byte
		if !l.isSparse {
			count = min(count, placeholdersPerBatch)
			records = placeholders(uint32(count))
		}
		l.after.Timestamp++ // equal times would make the batches one atomic batch
		b := pack.Batch{Topic: l.after.Topic, BytesBefore: l.after.BytesBefore, Batch: record.Batch{
			First: l.First, Position: from, Count: uint32(count), Timestamp: l.after.Timestamp,
			Records: records,
		}}
		from = b.PositionAfter()
		if from > l.before {
			yield(nil, fmt.Errorf("the other records leave no positions for %s", l))
			return false
		}
		l.First = b.Next()
		if l.First == l.Next {
			f.open = f.open[1:]
		}
		if !yield(&b, nil) {
			return false
		}
	}
	return true
}
