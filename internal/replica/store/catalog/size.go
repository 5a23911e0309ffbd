package catalog

import (
	"cmp"
	"sort"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// BytesFrom returns the size of t's readable records from a position on, before compression. Open and aborted records count only
// if t is from WithOpen. If the position lies in a batch that this node cannot read at once, all of that batch counts.
func (sp *Space) BytesFrom(t Topic, position record.Position) (uint64, error) {
	position = max(position, t.Floor)
	whole, err := sp.batchBytesFrom(t, position)
	if err != nil || whole == 0 || !sp.mayCutBatch(t, position) {
		return whole, err
	}
	if rest, later, ok := sp.restOfBatch(t, position); ok {
		return min(uint64(len(rest.Records))+later, whole), nil
	}
	return whole, nil
}

// batchBytesFrom is BytesFrom in whole batches. The indexes have that, so it reads no records from the log.
func (sp *Space) batchBytesFrom(t Topic, position record.Position) (_ uint64, err error) {
	position = max(position, t.Floor)
	isInChunks := t.AllowsHoles() && position < sp.c.View().Packed && (t.HasKeys() || sp.c.Visibility(&t).IsSparse())
	if t.countsCommitted() || isInChunks {
		return sp.summedBytesFrom(&t, position)
	}
	var p point
	if position <= t.Floor {
		p, err = sp.c.Records.floorOf(&t)
	} else {
		p, err = sp.c.Records.seek(&t, position, anyTime)
	}
	if err != nil {
		return 0, err
	}
	return t.Bytes - p.bytes, nil
}

func (t *Topic) countsCommitted() bool { return t.Transactions.IsUsed && !t.seesOpen }

// Uncounted returns the records of t that BytesFrom leaves out. v must be no older than t, or it could lack an abort.
func (t *Topic) Uncounted(v *View) manifest.Uncommitted {
	if !t.countsCommitted() {
		return manifest.Uncommitted{}
	}
	return manifest.Uncommitted{Topic: t.ID, Open: t.Transactions.Open, Aborted: v.Aborted}
}

// summedBytesFrom adds up chunks, since the running count of bytes includes what compaction and aborts have removed. Nor does it
// tell apart the pieces in which the packs store a batch with keys.
func (sp *Space) summedBytesFrom(t *Topic, position record.Position) (bytes uint64, _ error) {
	err := sp.c.withView(t, func(v *View) error {
		unpacked, err := sp.c.Records.seekIn(v, t, max(position, v.LogFloor()), anyTime)
		if err != nil {
			return err
		}
		uncounted := t.Uncounted(v)
		inLog := t.Bytes - unpacked.bytes
		inLog -= uncounted.BytesIn(manifest.Range{From: unpacked.offset, To: t.Next}, unpacked.bytes, inLog)
		packed, err := sp.c.Records.packsOf(t).RecordBytes(v.Runs, t.ID, position, t.PositionAfter, uncounted)
		if err == nil {
			bytes = packed + inLog
		}
		return err
	})
	return bytes, err
}

// FloorWithin returns the lowest floor that leaves at most that many bytes of t, as BytesFrom counts them. With an error
// the floor may be too low, but never too high. It needs no bucket: an evicted chunk stays until all of it may go.
func (sp *Space) FloorWithin(t Topic, bytes uint64) (record.Position, error) {
	return sp.floorWithin(t, bytes, false)
}

// FloorForSize is FloorWithin, but keeps the newest batch. One that exceeds the size would otherwise lose records before anyone
// could read them.
func (sp *Space) FloorForSize(t Topic, bytes uint64) (record.Position, error) {
	return sp.floorWithin(t, bytes, true)
}

// floorWithin first searches the indexes for the batch in which the limit falls, and then reads only that batch.
func (sp *Space) floorWithin(t Topic, bytes uint64, keepsNewest bool) (_ record.Position, failed error) {
	t = t.with(pack.NoRequest)
	var cut *pack.Chunk // the evicted chunk around the lowest position so far that leaves few enough bytes
	bytesFrom := func(position record.Position) (uint64, error) {
		n, err := sp.batchBytesFrom(t, position)
		k := evictedChunk(err)
		if k != nil {
			n, err = sp.batchBytesFrom(t, k.End)
		}
		if n <= bytes {
			cut = k
		}
		return n, err
	}
	if n, err := bytesFrom(t.Floor); !t.HasRecords() || err == nil && n <= bytes {
		return t.Floor, nil
	}
	above := sort.Search(int(t.PositionAfter-t.Floor), func(i int) bool {
		n, err := bytesFrom(t.Floor + record.Position(i))
		failed = cmp.Or(failed, err)
		return n <= bytes
	})
	end := t.Floor + record.Position(above)
	switch {
	case cut != nil && cut.Position < end:
		// The search has counted none of this chunk, so a floor inside it could delete more than the limit asks for.
		return max(t.Floor, cut.Position), failed
	case end == t.Floor:
		return end, failed
	}
	begin, err := sp.batchStart(t, end)
	if err != nil {
		return t.Floor, err
	}
	later, err := bytesFrom(end)
	if err != nil || keepsNewest && later == 0 {
		return begin, cmp.Or(failed, err)
	}
	return sp.floorInBatch(t, begin, end, bytes), failed
}
