package packer

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
)

// These constants are the leader's policy, and no part of the format.
const (
	maxPackBytes = 64 << 20
	// A merge joins about mergeRuns runs into one of at most runPacks full packs.
	mergeRuns = 16
	runPacks  = 16
	// keyPacks limits the size of a merged run's key file, in full packs. Freeing any record with a key copies that
	// whole file, so it must fit in the disk's reserve.
	keyPacks = 2
	// rewritePacks is how many full packs one rewrite copies.
	rewritePacks = 4
)

// PackBytes returns the size of a full pack.
func PackBytes(segmentBytes int64) int64 { return min(segmentBytes, maxPackBytes) }

func (p *Packer) packBytes() int64 { return PackBytes(p.SegmentBytes) }

// budget returns how many bytes of packs one task should copy.
func (p *Packer) budget(s Space) int64 {
	return min(rewritePacks*p.packBytes(), max(s.Surplus, s.Free/4, 1))
}

// tasks yields what is due, and how many bytes each task lacks. Tasks that free space go first.
func (l *leader) tasks(ctx context.Context, v *catalog.View, disk Disk, voters []string) iter.Seq2[*task, int64] {
	space := sync.OnceValue(func() Space { // an idle leader asks nobody
		common := l.commonSpace(ctx, voters, disk.Space)
		l.throttle.deficit.Store(disk.Surplus - common.Surplus)
		return common
	})
	return func(yield func(*task, int64) bool) {
		p := planner{leader: l, view: v, disk: disk, measured: l.Usage(), space: space, yield: yield}
		p.offerAll(ctx)
	}
}

// planner offers the tasks of one step. Once the leader has taken one, the view is outdated, and the methods do nothing.
type planner struct {
	*leader
	view     *catalog.View
	disk     Disk
	measured *Usage
	space    func() Space
	yield    func(t *task, lacking int64) bool
	isDone   bool
}

// offerAll offers all tasks that are due, in the order of their priority. The leader runs the first that it can.
func (p *planner) offerAll(ctx context.Context) {
	v := p.view
	divisor := p.rewriteDivisor()

	// Wholly deleted packs free space without any copying.
	p.offerRewrites(divisor, func() int64 { return 0 })

	// Produces may be waiting for a shorter index of keys, and lookups for a key file.
	if p.keys.needsFlush && p.hasTurn(kindFlush) {
		flush, _ := p.nextFlush()
		p.offerFlush(ctx, flush)
	}
	if p.hasTurn(kindIndex) {
		p.offerIndexing()
	}
	if p.isDone {
		return
	}

	// The tasks of an erasure go first. Otherwise they could wait for hours behind a pass, or for ever behind the
	// rewrites that steady retention keeps making due.
	compaction := p.passTask(v, p.disk, p.space)
	if min(p.purge.index, v.Urgent) > v.Purged && !p.disk.IsShort {
		p.offerErasure(ctx, compaction)
	}

	// Steady writes leave no idle time, so compaction would never run without turns of its own.
	if p.hasTurn(kindCompact) {
		p.offer(compaction)
	}
	p.offerRewrites(divisor, p.copyBudget)

	// Merges precede an ordinary flush, or steady flushes would let the number of runs grow without a limit.
	flush, isBurst := p.nextFlush()
	p.hasPutOffWork = p.hasPutOffWork || isBurst
	if !isBurst && !p.disk.IsShort && v.Packed >= p.flushes.urgentTo {
		p.offerMerges(flush != nil && flush.isUrgent)
	}
	p.offerFlush(ctx, flush)

	// With nothing else to do, no kind of task has to wait for its turn.
	p.offerIndexing()
	if !isBurst {
		p.offer(compaction)
	}
	if p.disk.IsShort { // a trimmed topic may be a small part of many shared packs
		p.offerRewrites(p.packBytes(), p.copyBudget)
	}
}

// offer passes a task to the leader. It accepts nil.
func (p *planner) offer(t *task) {
	if t == nil || p.isDone {
		return
	}
	lacking := max(t.cost-p.space().Free, 0)
	p.isDone = !p.yield(t, lacking)
}

func (p *planner) copyBudget() int64 { return p.budget(p.space()) }

// rewriteDivisor returns n if a pack is worth a rewrite once 1/n of it is deleted.
func (p *planner) rewriteDivisor() int64 {
	// Waiting for half of each pack would let deleted bytes take the packs far beyond the cluster's limit.
	limit := p.Node.Retention().Bytes
	isWasteful := limit > 0 && p.measured.Reclaimable() > max(limit/10, p.packBytes())
	if p.disk.IsShort || isWasteful {
		return 10
	}
	return 2
}

func (p *planner) nextFlush() (_ *task, isBurst bool) {
	if p.isDone {
		return nil, false
	}
	if len(p.unpackedStarts(p.view)) >= flushSegments {
		p.space() // a burst offers no task, yet must end before the followers' disks are full
	}
	return p.planFlush(p.view, p.disk)
}

// offerFlush fits a flush to the free space, and offers it. It does nothing if t is nil.
func (p *planner) offerFlush(ctx context.Context, t *task) {
	if t == nil || p.isDone {
		return
	}
	p.sizeFlush(ctx, p.view, t, p.space())
	p.offer(t)
}

// offerErasure offers only the tasks that the current purge awaits.
func (p *planner) offerErasure(ctx context.Context, compaction *task) {
	if p.keys.isPurgePass() {
		p.offer(compaction)
	}
	p.offerRewrites(0, p.copyBudget)
	flush, _ := p.nextFlush()
	if p.view.LogFloor() < p.purge.end {
		p.offerFlush(ctx, flush)
	}
}

func (p *planner) offerRewrites(divisor int64, budget func() int64) {
	for i := range p.view.Runs {
		if p.isDone {
			return
		}
		t := p.rewrite(p.view, i, p.measured, divisor, budget)
		if t == nil {
			continue
		}
		// KeysCost reads the index, so it is called only if a whole copy of the key file would not fit.
		if run := &p.view.Runs[i]; run.Keys.IsKeys && t.cost > 0 && t.cost+run.Keys.Size > p.space().Free {
			t.cost += p.packs.KeysCost(run, p.rules(), run.Index.Planned)
		}
		t.isUrgent = t.isUrgent || p.disk.IsShort
		p.offer(t)
	}
}

func (p *planner) offerMerges(isUrgent bool) {
	if p.isDone {
		return
	}
	isOwnPack := func(f manifest.File) bool { return f.Topic != 0 && f.Size >= pack.OwnPackBytes(p.packBytes()) }
	for runs := range p.merges(p.view, p.disk.Space, p.space) {
		// A merge would also index the runs that lack some topic's keys, and its size does not allow for that.
		if len(p.packs.Missing(runs)) > 0 || slices.ContainsFunc(runs, p.keys.isUnindexed) {
			continue
		}
		p.offer(&task{kind: kindMerge, runs: runs, reuse: isOwnPack, isUrgent: isUrgent})
		if p.isDone {
			return
		}
	}
}

// offerIndexing offers the tasks that give a run the keys it lacks. Lookups fail without them, and need the newest runs most.
func (p *planner) offerIndexing() {
	if p.isDone {
		return
	}
	isMissing := func(run manifest.Run) bool { return run.Keys.IsKeys && !p.packs.Has(run.Keys) }
	runs := p.view.Runs
	w := &p.keys
	if !slices.ContainsFunc(runs, isMissing) {
		w.missingSince = time.Time{}
	} else if w.missingSince.IsZero() {
		w.missingSince = time.Now()
	}
	for i, run := range slices.Backward(runs) {
		isLost := isMissing(run) && time.Since(w.missingSince) >= rebuildDelay
		if !isLost && !w.isUnindexed(run) {
			continue
		}
		t := &task{kind: kindIndex, runs: runs[i : i+1], reuse: func(manifest.File) bool { return true }, isUrgent: true}
		t.cost = run.Index.Size + p.packs.KeysCost(&run, p.rules(), p.Node.Applied())
		switch reserved := p.space().Free - p.space().Surplus; {
		case isLost:
		case w.awaited[run.Index.Number]:
			// The topic's floor waits for a pass, which needs this index. So the task may use half of the reserve. The
			// other half is left for the pass and the rewrites.
			t.cost += max(reserved-p.disk.Reserve/2, 0)
		default: // new rows must fit above the reserve, since they would never give it back
			t.cost += reserved
		}
		p.offer(t)
		if p.isDone {
			return
		}
	}
}

// rewrite returns a task that rewrites some packs of the run v.Runs[i], or nil if none needs it. It selects the packs
// that the current purge awaits, and those of which at least 1/divisor is deleted. A divisor of 0 selects only the
// packs of the purge.
func (l *leader) rewrite(v *catalog.View, i int, u *Usage, divisor int64, budget func() int64) *task {
	run := &v.Runs[i]
	gains := make(map[manifest.Number]int64)
	for _, f := range run.Packs {
		if _, isDirty := l.purge.dirty[f.Number]; isDirty || u.Deleted[f.Number]*divisor >= f.Size {
			gains[f.Number] = u.Deleted[f.Number]
		}
	}
	if len(gains) == 0 && run.To > v.Lowest {
		return nil
	}
	replaced, cost := cheapest(run, gains, budget)
	t := &task{kind: kindRewrite, runs: v.Runs[i : i+1], cost: cost, reuse: func(f manifest.File) bool { return !slices.Contains(replaced, f) }}
	for _, f := range replaced {
		_, isDirty := l.purge.dirty[f.Number]
		t.topic = f.Topic
		t.isUrgent = t.isUrgent || isDirty && v.Urgent > v.Purged
	}
	switch {
	case run.To <= v.Lowest:
		t.cost = 0
	case replaced == nil:
		return nil
	case t.cost > 0 || len(replaced) < len(run.Packs):
		t.cost += run.Index.Size
	}
	return t
}

// cheapest chooses which packs to rewrite, among those in gains, which says how many bytes each would free. It prefers
// the packs with the least to copy, and returns how many bytes that is in all. It stays within the budget, except that
// any budget above 0 allows one pack.
func cheapest(run *manifest.Run, gains map[manifest.Number]int64, budget func() int64) (packs []manifest.File, cost int64) {
	kept := func(f manifest.File) int64 { return f.Size - gains[f.Number] }
	for _, f := range slices.SortedFunc(slices.Values(run.Packs), func(a, b manifest.File) int { return cmp.Compare(kept(a), kept(b)) }) {
		if _, ok := gains[f.Number]; !ok {
			continue
		}
		// The first copy may exceed the budget, or a large pack would never be rewritten.
		isFirstCopy := cost == 0 && budget() > 0
		if isFirstCopy || cost+kept(f) <= budget() {
			packs = append(packs, f)
			cost += kept(f)
		}
	}
	return packs, cost
}

// merges yields the merges that would take at most half of the space above the reserve, on this node and on a majority.
// common asks the voters, so merges calls it only if a merge fits on this node.
func (l *leader) merges(v *catalog.View, own Space, common func() Space) iter.Seq[manifest.Runs] {
	within := func(s Space) iter.Seq[manifest.Runs] {
		return mergeable(v.Runs, min(runPacks*l.packBytes(), s.Surplus/2))
	}
	for range within(own) {
		return within(common())
	}
	return within(Space{})
}

// mergeable yields neighbouring runs of similar sizes. Each merge multiplies the size of a record's run, which bounds how often
// the record is copied.
func mergeable(runs manifest.Runs, maxBytes int64) iter.Seq[manifest.Runs] {
	return func(yield func(manifest.Runs) bool) {
		sizes := make([]int64, len(runs))
		for i := range runs {
			sizes[i] = max(runs[i:i+1].Size(), runs[i].Keys.Size*(runPacks/keyPacks))
		}
		for from := range runs {
			var sum, largest int64
			for to := from + 1; to <= len(runs); to++ {
				sum += sizes[to-1]
				largest = max(largest, sizes[to-1])
				if sum > maxBytes || to-from > manifest.MaxInputs {
					break
				}
				isFull := to-from == manifest.MaxInputs || to < len(runs) && sum+sizes[to] > maxBytes
				// Without the limits on the largest run, it would be copied again for every few small neighbours.
				hasEnough := to-from >= mergeRuns && largest <= sum/(mergeRuns/2)
				if hasEnough || isFull && largest <= sum/4 {
					if !yield(runs[from:to]) {
						return
					}
					break
				}
			}
		}
	}
}
