package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"

	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Records reads records from the log and the packs, and converts between their offsets, positions and times.
type Records struct{ c *Catalog }

// Read returns complete batches of t, beginning with the one that contains offset: as many as fit in maxBytes, but at
// least one. The buffer function provides the memory, as in commitlog.Log.ReadInto. The numbers in a
// *commitlog.OutOfRangeError are offsets of the topic, not positions. Erased records come as placeholders, and
// compacted and aborted ones as holes. A gap is a hole too, and a read of its own. It ends at t.ReadEnd.
func (rs *Records) Read(t Topic, offset record.Offset, maxBytes int, buffer func(int) []byte) ([]record.Batch, error) {
	return rs.read(&t, offset, maxBytes, buffer, func(v *View) ([]record.Batch, error) { return rs.readLog(v, &t, offset, maxBytes, buffer) })
}

// ReadFrom is Read for a reader that continues after the last batch. The first batch begins exactly at the offset.
func (rs *Records) ReadFrom(t Topic, offset record.Offset, maxBytes int, buffer func(int) []byte) ([]record.Batch, error) {
	batches, err := rs.Read(t, offset, maxBytes, buffer)
	if err != nil {
		return nil, err
	}
	return beginAt(batches, offset, maxBytes)
}

// beginAt cuts the batches of a read so that they begin exactly at an offset and fit a limit. It reuses the slice.
func beginAt(batches []record.Batch, offset record.Offset, maxBytes int) ([]record.Batch, error) {
	if len(batches) == 0 || !batches[0].Has(offset) {
		return nil, fmt.Errorf("read from %d: no batch has that offset", offset)
	}
	if first := &batches[0]; first.First < offset {
		wasHole := first.IsHole()
		*first = first.Within(offset, first.Next())
		if first.IsHole() && !wasHole { // the reader would skip these offsets
			return nil, fmt.Errorf("read from %d: the batch has fewer records than its count", offset)
		}
	}
	bytes := len(batches[0].Records) // the first batch passes at any size, or a reader could never get past a large one
	for i := 1; i < len(batches); i++ {
		bytes += len(batches[i].Records)
		if bytes > maxBytes {
			return batches[:i], nil
		}
		if next := batches[i-1].Next(); batches[i].First != next { // the reader would skip or repeat records unnoticed
			return nil, fmt.Errorf("read from %d: batch at %d does not follow %d", offset, batches[i].First, next)
		}
	}
	return batches, nil
}

// Locate returns the position of the record of t at offset, and when it was appended, in unix ns. In a hole both are made up. That
// position still divides the topic's records at the offset.
func (rs *Records) Locate(t Topic, offset record.Offset) (_ record.Position, appended int64, _ error) {
	b, _, err := rs.locate(&t, offset)
	if err != nil {
		return 0, 0, err
	}
	return b.PositionOf(offset), b.Timestamp, nil
}

// Probe returns when the record of t at offset was appended. If it is compacted or aborted, Probe instead returns where the hole ends.
// Another hole may follow.
func (rs *Records) Probe(t Topic, offset record.Offset) (appended int64, holeEnd record.Offset, _ error) {
	b, isHole, err := rs.locate(&t, offset)
	if isHole && t.AllowsHoles() {
		return 0, b.Next(), nil
	}
	return b.Timestamp, 0, err
}

// locate returns the batch at an offset. It reads no records from the log, and no large one from a pack.
func (rs *Records) locate(partition *Topic, offset record.Offset) (_ record.Batch, isHole bool, _ error) {
	t := new(partition.WithOpen()) // a position and a time reveal nothing of a record
	if v := rs.c.View(); t.LargestPart > 0 && t.Pins.From <= offset && offset < t.Next && !v.Aborted.Has(t.ID, offset) {
		// No cache has such a record, so each scrape of the consumers' ages would decompress it again.
		k := rs.c.Packs.ChunkAt(v.Runs.Between(t.Floor, t.PositionAfter), t.ID, offset)
		if k != nil && k.IsLarge() && k.Position >= max(t.Floor, v.Lowest) {
			return record.Batch{First: k.First, Position: k.Position, Count: 1, Timestamp: k.Newest}, false, nil
		}
	}
	var a commitlog.Applied
	batches, err := rs.read(t, offset, 0, nil, func(v *View) (_ []record.Batch, err error) {
		if record.Position(offset) < t.split {
			a, err = rs.c.log.BatchAt(uint64(offset))
		} else {
			a, err = rs.c.log.FindInChain(t.chainAt(v, offset), uint64(offset))
		}
		if err != nil || v.Aborted.Has(t.ID, offset) {
			a.Len = 0
		}
		return []record.Batch{BatchOf(&a).Batch}, err
	})
	if err != nil {
		return record.Batch{}, false, err
	}
	return batches[0], a.Len == 0 && batches[0].IsHole(), nil
}

// WithCleanState runs a read of t, and returns the state of its compaction meanwhile (K2). A topic may have got keys since its lookup.
func (rs *Records) WithCleanState(t *Topic, read func()) (s record.CleanState) {
	if t.HasKeys() {
		s.Clean = rs.c.KeysOf(t.ID).Clean
	}
	read()
	// Clean is from before the read, and Horizon from after it. Otherwise a compaction during the read could go
	// unnoticed.
	after := t.Topic
	after.Keys = rs.c.KeysOf(t.ID)
	s.HasKeys = after.AllowsHoles()
	s.Horizon = after.Keys.Horizon
	s.DecidedAt = t.Transactions.DecidedAt
	return s
}

// read looks for an offset in the log, and then in the packs.
func (rs *Records) read(t *Topic, offset record.Offset, maxBytes int, buffer func(int) []byte, fromLog func(*View) ([]record.Batch, error)) (batches []record.Batch, _ error) {
	if gap, ok := t.gapAt(offset); ok && offset < t.ReadEnd() {
		return []record.Batch{gap}, nil
	}
	if offset >= t.ReadEnd() || offset < t.Pins.From {
		return nil, rs.OutOfRange(*t, offset)
	}
	err := rs.c.withView(t, func(v *View) (err error) {
		isInLog := t.mayHaveInLog(v, offset)
		if isInLog {
			batches, err = fromLog(v)
		}
		if !isInLog || isOutOfRange(err) {
			batches, err = rs.readPacks(v, t, offset, maxBytes, buffer)
		}
		batches = v.visibilityOf(t).ShowAll(batches)
		return err
	})
	return batches, err
}

// mayHaveInLog reports whether a read of an offset tries the log before the packs.
func (t *Topic) mayHaveInLog(v *View, offset record.Offset) bool {
	return t.PositionAfter > v.Packed && record.Position(offset) >= min(t.split, max(t.Floor, v.Packed))
}

func isOutOfRange(err error) bool {
	_, ok := errors.AsType[*commitlog.OutOfRangeError](err)
	return ok
}

// readPacks reads an offset that the log lacks. It is out of range only if it lies below the topic's floor (S3).
func (rs *Records) readPacks(v *View, t *Topic, offset record.Offset, maxBytes int, buffer func(int) []byte) ([]record.Batch, error) {
	read := rs.packsOf(t).ReadInto
	isSparse := rs.c.Visibility(t).IsSparse()
	if isSparse {
		read = rs.packsOf(t).ReadSparse
	}
	batches, err := read(v.Runs.Between(t.Floor, t.PositionAfter), t.ID, offset, maxBytes, buffer)
	if isSparse && batches == nil && err == nil {
		batches, err = rs.lastHole(v, t, offset)
	}
	batches = t.endAtGap(batches, offset)
	// The view may be newer than t. A hole among the later records must not count below.
	batches = batches[:sort.Search(len(batches), func(i int) bool { return batches[i].First >= t.Next })]
	isFound := len(batches) > 0 && batches[0].PositionOf(offset) >= max(t.Floor, v.Lowest)
	if isFound && (!isSparse || !slices.ContainsFunc(batches, record.Batch.IsHole)) {
		return batches, nil
	}
	// By the floor of t, records that retention has deleted since would pass for a hole, and be skipped silently.
	current := *t
	now, findErr := rs.c.FindID(t.ID)
	if findErr == nil {
		current.Floor = max(t.Floor, now.Floor)
		current.Pins = now.Pins
	}
	lowest, lowestErr := rs.ReadableFrom(current, offset)
	if isFound && cmp.Or(findErr, lowestErr) == nil && offset >= lowest { // so retention has made none of the holes
		return batches, nil
	}
	// The cluster retains the record, so OUT_OF_RANGE would make the reader skip it. Another node may have it (S3).
	if lowestErr != nil || offset >= lowest {
		return nil, cmp.Or(err, lowestErr, ErrRestoring)
	}
	return nil, t.outOfRange(offset, lowest)
}

// lastHole returns the hole from an offset up to the topic's first unpacked record, or nothing.
func (rs *Records) lastHole(v *View, t *Topic, offset record.Offset) ([]record.Batch, error) {
	end, err := rs.seekIn(v, t, v.Packed, anyTime)
	if err != nil || offset >= end.offset {
		return nil, err
	}
	return []record.Batch{pack.Hole(offset, end.offset, min(v.Packed, t.PositionAfter), 0)}, nil
}

// OutOfRange returns the *commitlog.OutOfRangeError for an offset outside t. If [Records.Lowest] fails, it returns
// that error instead.
func (rs *Records) OutOfRange(t Topic, offset record.Offset) error {
	lowest, err := rs.EstimateLowest(t)
	if lowest <= offset && offset < t.Next {
		lowest, err = rs.Lowest(t)
	}
	if err != nil {
		return err
	}
	return t.outOfRange(offset, lowest)
}

// NextPosition returns the position below which this node's records are readable. It takes no lock.
func (c *Catalog) NextPosition() record.Position { return record.Position(c.log.Visible()) }
