package pack

import (
	"cmp"
	"math"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// Floor is the position below which a topic has given up its records.
type Floor struct {
	Topic    uint64
	Position record.Position
	// Uncounted takes no part of a size.
	Uncounted manifest.Uncommitted
}

// FloorWithin is FloorsWithin for one topic.
func (s *Store) FloorWithin(runs manifest.Runs, topic uint64, floor record.Position, bytes int64) (_ record.Position, kept int64) {
	floors, kept := s.FloorsWithin(runs, []Floor{{Topic: topic, Position: floor}}, bytes)
	return floors[0].Position, kept
}

// FloorsWithin raises the floors of some topics until they keep at most that many stored bytes together, and returns how many
// they keep. Chunks go in the order of their newest records, whichever topic has them. It counts as Measure does: small
// chunks whole, large ones by the share of their records, and nothing of what an unreadable index hides.
func (s *Store) FloorsWithin(runs manifest.Runs, floors []Floor, bytes int64) (raised []Floor, kept int64) {
	raised = slices.Clone(floors)
	for i := range slices.Backward(runs) {
		run := &runs[i]
		for _, k := range s.sizeChunks(run, floors, true) {
			kept += k.size
		}
		if kept <= bytes {
			continue
		}
		// The limit falls within this run, so all older runs go. Only this run's chunks need to be told apart.
		for j := range raised {
			if s.FirstChunk(runs[:i].Between(raised[j].Position, math.MaxUint64), raised[j].Topic, raised[j].Position) != nil {
				raised[j].Position = run.From
			}
		}
		chunks := s.sizeChunks(run, floors, false)
		slices.SortFunc(chunks, func(a, b sizedChunk) int { return cmp.Compare(a.end, b.end) })
		for _, k := range chunks {
			if kept <= bytes {
				break
			}
			kept -= k.size
			var staying uint64
			if kept < bytes {
				staying = k.divisible * uint64(bytes-kept) / uint64(k.size)
			}
			raised[k.floor].Position = k.end - record.Position(staying)
			if staying > 0 {
				kept += k.size * int64(staying) / int64(k.divisible)
			}
		}
		break
	}
	return raised, kept
}

// sizedChunk is a chunk, or the total of neighbouring ones, with its share of the run's index.
type sizedChunk struct {
	floor int // the index of its topic's floor
	end   record.Position
	size  int64
	// divisible is the number of its records if a floor may lie among them, and otherwise 0.
	divisible uint64
}

// sizeChunks returns the chunks of a run that end above their topics' floors. With mayJoin, it reads less of the index.
func (s *Store) sizeChunks(run *manifest.Run, floors []Floor, mayJoin bool) (chunks []sizedChunk) {
	factor := withIndex(run)
	for i, f := range floors {
		if f.Position >= run.To {
			continue
		}
		canJoin := func(k *Chunk) bool {
			return mayJoin && k.Position >= f.Position && !k.storedOf(run, f.Uncounted).Overlaps(k.First, k.Next)
		}
		for k, err := range s.Chunks(run, f.Topic, f.Position, canJoin) {
			if err != nil {
				continue
			}
			count := k.countedFrom(f.Position)
			sized := sizedChunk{floor: i, end: k.End, size: int64(float64(k.share(count)) * factor * k.committedShare(run, f.Uncounted))}
			if k.hasLargeBatch() {
				sized.divisible = count
			}
			chunks = append(chunks, sized)
		}
	}
	return chunks
}

// RecordBytes returns the size, before compression, of a topic's batches that overlap the positions [from, to), without the
// uncounted ones.
func (s *Store) RecordBytes(runs manifest.Runs, topic uint64, from, to record.Position, uncounted manifest.Uncommitted) (bytes uint64, _ error) {
	isWithin := func(k *Chunk) bool { return from <= k.Position && k.End <= to }
	runs = runs.Between(from, to)
	for i := range runs {
		canJoin := func(k *Chunk) bool { return isWithin(k) && !k.storedOf(&runs[i], uncounted).Overlaps(k.First, k.Next) }
		for k, err := range s.Chunks(&runs[i], topic, from, canJoin) {
			if err != nil {
				return 0, err
			}
			if isWithin(k) {
				bytes += k.committedBytes(&runs[i], uncounted)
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
				if b := &batches[j]; from < b.PositionAfter() && b.Position < to && !uncounted.Overlaps(b.First, b.Next()) {
					bytes += uint64(len(b.Records))
				}
			}
		}
	}
	return bytes, nil
}

// storedOf returns those of some records that the chunk's pack holds. It has holes for the ones that were aborted before its plan.
func (k *Chunk) storedOf(run *manifest.Run, x manifest.Uncommitted) manifest.Uncommitted {
	return x.After(run.Packs[k.Pack].Planned)
}

// committedBytes returns the size of the chunk's records before compression, without the uncounted ones.
func (k *Chunk) committedBytes(run *manifest.Run, uncounted manifest.Uncommitted) uint64 {
	size := uint64(k.recordBytes())
	return size - k.storedOf(run, uncounted).BytesIn(manifest.Range{From: k.First, To: k.Next}, k.BytesBefore, size)
}

// committedShare returns committedBytes as a fraction of all the chunk's records.
func (k *Chunk) committedShare(run *manifest.Run, uncounted manifest.Uncommitted) float64 {
	if uncounted == (manifest.Uncommitted{}) || k.recordBytes() == 0 {
		return 1
	}
	return float64(k.committedBytes(run, uncounted)) / float64(k.recordBytes())
}

// withIndex returns the factor by which a run's index increases the size of its packs.
func withIndex(run *manifest.Run) float64 {
	size := manifest.Runs{*run}.Size() - run.Keys.Size
	return float64(size) / float64(max(size-run.Index.Size, 1))
}
