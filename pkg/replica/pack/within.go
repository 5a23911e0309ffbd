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
			floor = k.End
			kept -= size(k)
		}
		break
	}
	return floor, kept
}

// RecordBytes returns the size, before compression, of a topic's batches that overlap the positions [from, to).
func (s *Store) RecordBytes(runs manifest.Runs, topic uint64, from, to record.Position) (bytes uint64, _ error) {
	isWithin := func(k *Chunk) bool { return from <= k.Position && k.End <= to }
	runs = runs.Between(from, to)
	for i := range runs {
		for k, err := range s.Chunks(&runs[i], topic, from, isWithin) {
			if err != nil {
				return 0, err
			}
			if isWithin(k) {
				bytes += uint64(k.Raw - k.Headers)
				continue
			}
			if k.Position >= to {
				continue
			}
			batches, err := s.cachedChunk(&runs[i], k)
			if err != nil {
				return 0, err
			}
			for j := range batches {
				if b := &batches[j]; from < b.PositionAfter() && b.Position < to {
					bytes += uint64(len(b.Records))
				}
			}
		}
	}
	return bytes, nil
}

// withIndex returns the factor by which a run's index increases the size of its packs.
func withIndex(run *manifest.Run) float64 {
	size := manifest.Runs{*run}.Size() - run.Keys.Size
	return float64(size) / float64(max(size-run.Index.Size, 1))
}
