package packer

import (
	"iter"
	"slices"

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
	// rewritePacks is how many full packs one rewrite copies.
	rewritePacks = 4
)

func (p *Packer) packBytes() int64 { return min(p.SegmentBytes, maxPackBytes) }

// tasks yields what is due. Tasks that free space go first.
func (l *leader) tasks(v *catalog.View, disk Disk) iter.Seq[*task] {
	return func(yield func(*task) bool) {
		u := l.Usage()
		// The share of a pack that must be deleted. Deleted bytes must not take the packs far beyond the cluster's limit.
		divisor := int64(2)
		if limit := l.Node.Retention().Bytes; disk.IsAnyLow || limit > 0 && u.Reclaimable() > max(limit/10, l.packBytes()) {
			divisor = 10
		}
		for _, budget := range []int64{0, min(rewritePacks*l.packBytes(), max(disk.Free/2, 1))} {
			for i := range v.Runs {
				if t := l.rewrite(v, i, u, divisor, budget); t != nil {
					if t.isUrgent = t.isUrgent || disk.IsAnyLow; !yield(t) {
						return
					}
				}
			}
		}
		flush, isBurst := l.planFlush(v, disk)
		if !isBurst && !disk.IsAnyLow && v.Packed >= l.flushes.urgentTo {
			for runs := range mergeable(v.Runs, min(runPacks*l.packBytes(), (disk.Free-disk.Reserve)/2)) {
				t := &task{kind: kindMerge, runs: runs, isUrgent: flush != nil && flush.isUrgent}
				t.reuse = func(f manifest.File) bool { return f.Topic != 0 && f.Size >= pack.OwnPackBytes(l.packBytes()) }
				if len(l.packs.Missing(runs)) == 0 && !yield(t) {
					return
				}
			}
		}
		if flush != nil {
			yield(flush)
		}
	}
}

// rewrite returns the task that replaces the packs of a run which are deleted enough, or await a purge. It copies about
// budget bytes, but at least one pack unless that is 0.
func (l *leader) rewrite(v *catalog.View, i int, u *Usage, divisor, budget int64) *task {
	var replaced []manifest.Number
	var copied int64
	isUrgent := false
	for _, f := range v.Runs[i].Packs {
		_, isDirty := l.purge.dirty[f.Number]
		deleted := u.Deleted[f.Number]
		if kept := f.Size - deleted; (isDirty || deleted*divisor >= f.Size) && (kept == 0 || copied+kept <= budget || copied == 0 && budget > 0) {
			replaced, copied, isUrgent = append(replaced, f.Number), copied+kept, isUrgent || isDirty && v.Urgent > v.Purged
		}
	}
	if replaced == nil && v.Runs[i].To > v.Lowest {
		return nil
	}
	return &task{kind: kindRewrite, runs: v.Runs[i : i+1], isUrgent: isUrgent, reuse: func(f manifest.File) bool { return !slices.Contains(replaced, f.Number) }}
}

// mergeable yields neighbouring runs of similar sizes. Each merge multiplies the size of a record's run, which bounds how often
// the record is copied.
func mergeable(runs manifest.Runs, maxBytes int64) iter.Seq[manifest.Runs] {
	return func(yield func(manifest.Runs) bool) {
		sizes := make([]int64, len(runs))
		for i := range runs {
			sizes[i] = runs[i : i+1].Size()
		}
		for from := range runs {
			var sum, largest int64
			for to := from + 1; to <= len(runs); to++ {
				if sum, largest = sum+sizes[to-1], max(largest, sizes[to-1]); sum > maxBytes || to-from > manifest.MaxInputs {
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
