package batcher

import (
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// locateRestored is locatePieces for a part that a topic's restore has brought back. Its pieces still share their append time.
func (b *Batcher) locateRestored(u *unlocatedPart) (offsets []record.Offset, ok bool) {
	var appendTime int64
	for i, x := range u.pieces {
		t, err := b.cfg.Topics.Find(record.RowName(u.topic, int(x.partition)))
		if err != nil {
			return nil, false
		}
		t = t.NoWait()
		offset := u.first
		if i == 0 {
			var first record.Batch
			first, ok = b.batchFrom(t, offset)
			appendTime = first.Timestamp
		} else {
			offset, ok = b.findPiece(t, appendTime, x)
		}
		if !ok {
			return nil, false
		}
		offsets = append(offsets, offset)
	}
	return offsets, true
}

// findPiece searches the records of t with an append time, which the other parts of a batch have too.
func (b *Batcher) findPiece(t catalog.Topic, appendTime int64, x piece) (_ record.Offset, ok bool) {
	from, err := b.cfg.Topics.Records.OffsetAt(t, appendTime)
	if err != nil {
		return 0, false
	}
	var stored []byte
	end := from
	for {
		next, ok := b.batchFrom(t, end)
		if !ok || next.Timestamp != appendTime {
			break
		}
		stored = append(stored, next.Records...)
		end += record.Offset(next.Count)
	}
	firstRecord := record.Slice(x.records, 0, 1)
	for at := from; at+x.count <= end; at++ {
		if hasSameRecords(record.Slice(stored, 0, 1), firstRecord) && hasSameRecords(record.Slice(stored, 0, uint64(x.count)), x.records) {
			return at, true
		}
		_, stored, _ = record.Cut(stored)
	}
	return 0, false
}

// batchFrom returns records of one batch from an offset on, if t has that record.
func (b *Batcher) batchFrom(t catalog.Topic, offset record.Offset) (_ record.Batch, ok bool) {
	const maxBytes = 1 << 20
	batches, err := b.cfg.Topics.Records.ReadFrom(t, offset, maxBytes, func(n int) []byte { return make([]byte, n) })
	if err != nil || len(batches) == 0 || len(batches[0].Records) == 0 {
		return record.Batch{}, false
	}
	return batches[0], true
}
