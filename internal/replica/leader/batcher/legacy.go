package batcher

import "github.com/logd-io/logd/internal/replica/state/entry"

// checkLegacyReuse returns a *ReusedError if the request id of a legacy batch's part belongs to another record.
//
// A legacy batch can only be refused as a whole, and a proxy assumes that the batches after a refused one are refused
// too. So the refusal should come before the batch is queued. A new leader may not know the id yet, and then
// PendingBatch.Result finds the reuse. requestMu is held.
func (b *Batcher) checkLegacyReuse(batch entry.Batch) error {
	part := &batch.Parts[0]
	// Look at the batches in flight before the machine, or both could miss a batch that is applied in between.
	earlier, isInFlight := b.findRequest(scopedID{part.Key, part.Topic})
	m := b.cfg.State.LockMachine()
	found, known := m.FindKey(part.Key, batch.Digest(0))
	b.cfg.State.UnlockMachine()
	if !known && !isInFlight {
		return nil
	}
	b.requestMu.Unlock() // other batches need not wait for the comparison
	defer b.requestMu.Lock()
	if known {
		return b.compare(part, found, maxPosition)
	}
	if !hasSameRecords(recordsFor(part.Topic, earlier.group)[0], part.Records) {
		return &ReusedError{InFlight: true}
	}
	return nil
}
