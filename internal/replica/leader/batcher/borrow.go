package batcher

import (
	"bytes"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// BorrowBytes is the size from which Batch.IsBorrowed pays. Two such batches could not share an entry anyway.
const BorrowBytes = entry.FullBytes / 2

// copyRecords ends the batch's use of its caller's memory (I40). If possible, the copy is the batch's entry. That saves an
// allocation, and the next round need not wait for the encoding.
func (p *PendingBatch) copyRecords() error {
	b := &p.batch
	b.Parts = slices.Clone(b.Parts) // they are the caller's
	b.Echoes = slices.Clone(b.Echoes)
	for i := range b.Echoes {
		b.Echoes[i].Records = bytes.Clone(b.Echoes[i].Records)
	}
	if slices.ContainsFunc(b.Parts, mayChange) {
		for i := range b.Parts {
			b.Parts[i].Records = bytes.Clone(b.Parts[i].Records)
		}
		return nil
	}
	stored := b.stored()
	alone := proposal{waiting: []*PendingBatch{p}, size: int64(stored.Size())}
	p.payload = alone.encode()
	hasRequestIDs := slices.ContainsFunc(b.Parts, hasRequestID)
	return entry.BatchesAsStored(p.payload, func(encoded *entry.Batch) {
		for i := range b.Parts {
			part := &b.Parts[i]
			records := encoded.Parts[i].Records // nil if it is compressed
			// The results of a spread part go by the client's order.
			isReordered := part.IsSpread() && !bytes.Equal(records, part.Records)
			// A reused request id is found by comparing records.
			if isReordered || part.Frames != nil && hasRequestIDs {
				records = bytes.Clone(part.Records)
			}
			part.Records = records
			part.Frames = encoded.Parts[i].Frames
		}
		b.sorted = nil
	})
}

// mayChange reports whether the leader may still refuse the part, or renew its lookup.
func mayChange(p record.Part) bool { return p.Done != nil || hasCondition(p) }
