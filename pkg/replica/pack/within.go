package pack

import (
	"math"
	"slices"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/manifest"
)

// FloorWithin returns the lowest floor, from the given one on, that leaves a topic at most that many stored bytes, and how many it
// leaves. It counts as Measure does: whole chunks, and nothing of what an unreadable index hides.
func (s *Store) FloorWithin(runs manifest.Runs, topic uint64, floor record.Position, bytes int64) (_ record.Position, kept int64) {
	runs = runs.Between(floor, math.MaxUint64)
	for i := range slices.Backward(runs) {
		factor := withIndex(&runs[i])
		size := func(k *Chunk) int64 { return int64(float64(k.Stored) * factor) }
		isWhole := func(k *Chunk) bool { return k.Position >= floor }
		for k, err := range s.Chunks(&runs[i], topic, floor, isWhole) {
			if err == nil {
				kept += size(k)
			}
		}
		if kept <= bytes {
			continue
		}
		for k, err := range s.Chunks(&runs[i], topic, floor, func(k *Chunk) bool { return isWhole(k) && kept-size(k) >= bytes }) {
			if err != nil || kept <= bytes {
				break
			}
			floor, kept = k.End, kept-size(k)
		}
		break
	}
	return floor, kept
}

// withIndex returns the factor by which a run's index increases the size of its packs.
func withIndex(run *manifest.Run) float64 {
	size := manifest.Runs{*run}.Size()
	return float64(size) / float64(max(size-run.Index.Size, 1))
}
