package batcher

import "github.com/logd-io/logd/pkg/record"

// checkLegacyReuse returns a *ReusedError if the request id of a legacy batch's part belongs to another record.
//
// A legacy batch can only be refused as a whole, and a proxy assumes that the batches after a refused one are refused
// too. So the refusal should come before the batch is queued. A new leader may not know the id yet, and then
// PendingBatch.Result finds the reuse. keyedMu is held.
func (b *Batcher) checkLegacyReuse(part *record.Part) error {
	earlier, isInFlight := b.findRequest(topicKey{part.Key, part.Topic})
	offset, known := b.cfg.State.LockMachine().OffsetOf(part.Key)
	b.cfg.State.UnlockMachine()
	if !known && !isInFlight {
		return nil
	}
	b.keyedMu.Unlock() // other batches need not wait for the comparison
	defer b.keyedMu.Lock()
	if known {
		return b.compareStored(part, offset, maxPosition)
	}
	if !hasSameRecords(recordsFor(part.Topic, earlier.group)[0], part.Records) {
		return &ReusedError{InFlight: true}
	}
	return nil
}
