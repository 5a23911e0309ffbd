package catalog

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// parallelReads is how many evicted chunks one call requests at a time.
const parallelReads = 16

// NoWait returns t for a caller that must not wait for the bucket. See pack.NoWait and pack.Await.
func (t Topic) NoWait() Topic { return t.with(pack.NoWait) }

func (t Topic) with(p pack.Patience) Topic {
	t.patience = max(t.patience, p)
	return t
}

func (rs *Records) packsOf(t *Topic) *pack.Store { return rs.c.Packs.With(t.patience) }

// evictedChunk returns the chunk for which a read needed the bucket, or nil.
func evictedChunk(err error) *pack.Chunk {
	if e := pack.InBucket(err); e != nil {
		return e.Chunk
	}
	return nil
}

// estimateFloor is floorOf without the bucket.
func (rs *Records) estimateFloor(t Topic) (point, error) {
	t = t.with(pack.NoRequest)
	p, err := rs.floorOf(&t)
	k := evictedChunk(err)
	if k == nil {
		return p, err
	}
	floor := max(t.Floor, k.Position)
	p.offset = max(k.First, t.Gaps().Back(k.Next, uint64(k.End-floor))) // outside gaps, offsets advance no faster than positions
	p.bytes = k.BytesBefore + uint64(float64(k.Raw-k.Headers)*float64(floor-k.Position)/float64(k.End-k.Position))
	if t.known != nil {
		if known := t.known.Load(); known != nil && known.floor <= t.Floor {
			p.offset = max(p.offset, known.offset)
		}
	}
	return point{t.LowestAt(rs.c.KeysOf(t.ID).Compaction, min(p.offset, t.Next)), min(p.bytes, t.Bytes)}, nil
}

// EstimateLowest is Lowest without the bucket. If the floor lies in an evicted chunk, the result may be too low by a part of
// that chunk. It is never too high, so a reader that begins there skips nothing.
func (rs *Records) EstimateLowest(t Topic) (record.Offset, error) {
	p, err := rs.estimateFloor(t)
	return p.offset, err
}

// ReadableFrom returns the higher of an offset and Lowest, but a gap is always readable. It needs no bucket for an offset beyond the chunk with the floor.
func (rs *Records) ReadableFrom(t Topic, offset record.Offset) (record.Offset, error) {
	if t.Gaps().Has(offset) {
		return offset, nil
	}
	lowest, err := rs.Lowest(t.with(pack.NoRequest))
	if k := evictedChunk(err); k != nil && offset >= k.Next {
		return offset, nil
	} else if k != nil {
		lowest, err = rs.Lowest(t)
	}
	return max(offset, lowest), err
}

// LearnFloors reads in parallel the evicted chunks with the topics' floors, for a limited time. That makes Lowest fast and
// estimates exact, until a floor moves.
func (rs *Records) LearnFloors(ctx context.Context, limit time.Duration, topics ...Topic) {
	var g errgroup.Group
	g.SetLimit(parallelReads)
	end := time.Now().Add(limit)
	for i := range topics {
		if t := &topics[i]; t.known != nil && ctx.Err() == nil && time.Now().Before(end) {
			if _, err := rs.Lowest(t.with(pack.NoRequest)); evictedChunk(err) != nil {
				g.Go(func() error {
					_, err := pack.Await(ctx, time.Until(end), func() (record.Offset, error) { return rs.Lowest(t.NoWait()) })
					return err
				})
			}
		}
	}
	_ = g.Wait() // Lowest reports it
}

// TimeIfEvicted returns the newest append time in a record's chunk if reading that needs the bucket, and otherwise 0.
func (rs *Records) TimeIfEvicted(t Topic, offset record.Offset) int64 {
	if t.known != nil {
		if _, _, err := rs.Probe(t.with(pack.NoRequest), offset); evictedChunk(err) != nil {
			return evictedChunk(err).Newest
		}
	}
	return 0
}
