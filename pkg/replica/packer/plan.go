package packer

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"sync"

	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/manifest"
	"github.com/logd-io/logd/pkg/replica/pack"
)

// These constants are the leader's policy, and no part of the format.
const (
	maxPackBytes = 64 << 20
	// A merge joins about mergeRuns runs into one of at most runPacks full packs.
	mergeRuns = 16
	runPacks  = 16
	// keyPacks limits the key file of a merge likewise. Freeing any of its records copies it, so it must fit in the reserve.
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
	space := sync.OnceValue(func() Space { return l.commonSpace(ctx, voters, disk.Space) }) // an idle leader asks nobody
	return func(yield func(*task, int64) bool) {
		u := l.Usage()
		offer := func(t *task) bool { return yield(t, max(t.cost-space().Free, 0)) }
		budget := func() int64 { return l.budget(space()) }
		rewrites := func(divisor int64, budget func() int64) bool {
			for i := range v.Runs {
				if t := l.rewrite(v, i, u, divisor, budget); t != nil {
					if run := &v.Runs[i]; run.Keys.IsKeys && t.cost > 0 && t.cost+run.Keys.Size > space().Free {
						t.cost += l.packs.KeysCost(run, l.rules(), run.Index.Planned)
					}
					t.isUrgent = t.isUrgent || disk.IsShort
					if !offer(t) {
						return false
					}
				}
			}
			return true
		}
		// The share of a pack that must be deleted. Deleted bytes must not take the packs far beyond the cluster's limit.
		divisor := int64(2)
		if limit := l.Node.Retention().Bytes; disk.IsShort || limit > 0 && u.Reclaimable() > max(limit/10, l.packBytes()) {
			divisor = 10
		}
		offerFlush := func(t *task) bool {
			l.sizeFlush(ctx, v, t, space())
			return offer(t)
		}
		if !rewrites(divisor, func() int64 { return 0 }) {
			return
		}
		if l.keys.needsFlush && l.hasTurn(kindFlush) { // produces may be waiting for it
			if flush, _ := l.planFlush(v, disk); flush != nil && !offerFlush(flush) {
				return
			}
		}
		if l.hasTurn(kindIndex) && !l.offerIndexing(v, space, offer) {
			return
		}
		compaction := l.passTask(v, disk, space)
		// Steady retention can make rewrites due as fast as they end, and a pass can take hours. An erasure waits for neither.
		if min(l.purge.index, v.Urgent) > v.Purged && !disk.IsShort {
			if l.keys.isPurgePass() && !offer(compaction) || !rewrites(0, budget) {
				return
			}
			if flush, _ := l.planFlush(v, disk); flush != nil && v.LogFloor() < l.purge.end && !offerFlush(flush) {
				return
			}
		}
		if compaction != nil && l.hasTurn(kindCompact) && !offer(compaction) { // steady writes leave no idle time
			return
		}
		if !rewrites(divisor, budget) {
			return
		}
		flush, isBurst := l.planFlush(v, disk)
		if !isBurst && !disk.IsShort && v.Packed >= l.flushes.urgentTo {
			for runs := range l.merges(v, disk.Space, space) {
				t := &task{kind: kindMerge, runs: runs, isUrgent: flush != nil && flush.isUrgent}
				t.reuse = func(f manifest.File) bool { return f.Topic != 0 && f.Size >= pack.OwnPackBytes(l.packBytes()) }
				if len(l.packs.Missing(runs)) == 0 && !slices.ContainsFunc(runs, l.keys.isUnindexed) && !offer(t) {
					return
				}
			}
		}
		if flush != nil && !offerFlush(flush) {
			return
		}
		if !l.offerIndexing(v, space, offer) || compaction != nil && !isBurst && !offer(compaction) {
			return
		}
		if disk.IsShort { // a trimmed topic may be a small part of many shared packs
			rewrites(l.packBytes(), budget)
		}
	}
}

// rewrite returns the task that replaces the packs of a run which are deleted enough, or await a purge.
// A divisor of 0 selects only the packs of the purge.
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

// cheapest chooses among the packs that would gain some bytes. It copies at most budget bytes, but at least one pack unless that is 0.
func cheapest(run *manifest.Run, gains map[manifest.Number]int64, budget func() int64) (packs []manifest.File, cost int64) {
	kept := func(f manifest.File) int64 { return f.Size - gains[f.Number] }
	for _, f := range slices.SortedFunc(slices.Values(run.Packs), func(a, b manifest.File) int { return cmp.Compare(kept(a), kept(b)) }) {
		if _, ok := gains[f.Number]; ok && (cost+kept(f) <= budget() || cost == 0 && budget() > 0) {
			packs, cost = append(packs, f), cost+kept(f)
		}
	}
	return packs, cost
}

// merges yields the merges that leave a majority well above its reserve. It calls common only if this node has the space for one.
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
				sum = sum + sizes[to-1]
				largest = max(largest, sizes[to-1])
				if sum > maxBytes || to-from > manifest.MaxInputs {
					break
				}
				isFull := to-from == manifest.MaxInputs || to < len(runs) && sum+sizes[to] > maxBytes
				if to-from >= mergeRuns && largest <= sum/(mergeRuns/2) || isFull && largest <= sum/4 {
					if !yield(runs[from:to]) {
						return
					}
					break
				}
			}
		}
	}
}
