package admit

import "github.com/logd-io/logd/pkg/replica/batcher"

// checkConditions refuses a batch with a condition that this leader cannot judge yet. The batcher looks the keys up.
func (s *Submitter) checkConditions(b *batcher.Batch) error {
	for i := range b.Parts {
		if c := b.Parts[i].If; c != nil && c.NotErased && !s.cfg.HasAppliedLog() {
			// The rest of the log may have an erasure of the key. A lookup would miss it, and the write would store
			// the erased value again.
			return batcher.ErrDraining
		}
	}
	return nil
}
