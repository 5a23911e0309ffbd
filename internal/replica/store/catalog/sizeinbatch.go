package catalog

import (
	"cmp"
	"sort"

	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// The indexes count bytes by batches, and one batch may have a thousand records. This file reads the batch in which a floor
// lies, so that a size deletes single records.

// mayCutBatch reports whether the first record from a position on may follow others of its batch.
func (sp *Space) mayCutBatch(t Topic, position record.Position) bool {
	t = t.with(pack.NoRequest)
	if position == 0 || position < t.split { // the sizes from before topics were enabled are estimates anyway
		return false
	}
	p, err := sp.c.Records.seek(&t, position, anyTime)
	if err != nil || p.offset == 0 {
		return false
	}
	b, _, err := sp.c.Records.locate(&t, p.offset)
	// A batch from a pack has its records, and may have lost its first ones when the pack was written.
	return err == nil && (b.First < p.offset || len(b.Records) > 0)
}

// restOfBatch returns the records of one batch of t from a position on, and the size of the later batches. ok is false if the
// batch is unreadable, needs the bucket, or does not count towards a size.
func (sp *Space) restOfBatch(t Topic, position record.Position) (rest record.Batch, later uint64, ok bool) {
	t = t.with(pack.NoRequest)
	offset, err := sp.c.Records.OffsetFrom(t, position)
	if err != nil || t.Uncounted(sp.c.View()).Overlaps(offset, offset+1) {
		return rest, 0, false
	}
	batches, err := sp.c.Records.ReadFrom(t.WithOpen(), offset, 0, nil)
	if err != nil || batches[0].IsHole() {
		return rest, 0, false
	}
	later, err = sp.batchBytesFrom(t, batches[0].PositionAfter())
	return batches[0], later, err == nil
}

// batchStart returns the lowest floor that keeps, of the batches of t before a position, only the last.
func (sp *Space) batchStart(t Topic, end record.Position) (record.Position, error) {
	withLast, failed := sp.batchBytesFrom(t, end-1)
	above := sort.Search(int(end-1-t.Floor), func(i int) bool {
		n, err := sp.batchBytesFrom(t, t.Floor+record.Position(i))
		if evictedChunk(err) != nil { // the last batch was measured without the bucket, so this is an earlier one
			return false
		}
		failed = cmp.Or(failed, err)
		return n <= withLast
	})
	return t.Floor + record.Position(above), failed
}

// floorInBatch returns the lowest floor that leaves at most limit bytes of t. The limit falls in the only batch of the positions
// [begin, end) that counts. In doubt, the batch stays.
func (sp *Space) floorInBatch(t Topic, begin, end record.Position, limit uint64) record.Position {
	if begin < t.split { // the estimate goes by single records
		return end
	}
	// Aborted batches may come first, so the search for the batch begins at its last record.
	last, err := sp.c.Records.OffsetFrom(t, end-1)
	if err != nil {
		return begin
	}
	b, _, err := sp.c.Records.locate(&t, last)
	k := evictedChunk(err)
	switch {
	case k != nil && k.Count == 1, err == nil && b.Count == 1 && len(b.Records) == 0:
		// One record needs no read, and may be large. But one from a pack may be the rest of a batch, which the index counts whole.
		return end
	case err != nil:
		return begin
	}
	rest, later, ok := sp.restOfBatch(t, max(b.Position, begin))
	if !ok {
		return begin
	}
	floor := begin
	for next := rest.Position + 1; len(rest.Records) > 0 && uint64(len(rest.Records))+later > limit; next++ {
		_, rest.Records, _ = record.Cut(rest.Records)
		floor = next
	}
	return min(floor, end) // compaction may have changed the batch since the search
}
