package admit

import (
	"cmp"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// resolveTokens checks the `done` token of each group against its cursor or queue, and completes it for the state
// machine. A token whose check has to wait for the bucket refuses only its group. Any other failure refuses the batch.
func (s *Submitter) resolveTokens(b *batcher.Batch) error {
	for at, group := range record.Groups(b.Parts) {
		done := group[0].Done
		if done == nil {
			continue
		}
		resolveErr := s.cfg.Consumers.ResolveOutput(done)
		voidErr := s.voidErasedRedrive(done)
		if err := cmp.Or(resolveErr, voidErr); pack.InBucket(err) != nil {
			b.Refuse(at, len(group), err) // the other groups may be from other clients
		} else if err != nil {
			return err
		}
	}
	return nil
}

// voidErasedRedrive changes the token of a redrive whose dead letter is erased, so that the state machine refuses the
// group. Otherwise a client that read the dead letter before the erasure would store its value again. The machine cannot
// check that itself, since it forgets an erasure after the purge. The error is a *pack.BucketError.
func (s *Submitter) voidErasedRedrive(done *record.Mark) error {
	if !done.IsRedrive() {
		return nil
	}
	if s.cfg.Catalog.View().Urgent == 0 {
		return nil // this cluster has never erased anything
	}
	t, err := s.cfg.Catalog.Find(done.Topic)
	if err != nil {
		return nil //nolint:nilerr // the machine refuses it
	}
	batches, err := s.cfg.Catalog.Records.Read(t.NoWait(), done.Offset-1, 1, func(n int) []byte { return make([]byte, n) })
	if pack.InBucket(err) != nil {
		return err // the dead letter may be erased, and its redrive would store the value again
	}
	if len(batches) == 0 {
		return nil
	}
	b := &batches[0]
	letter, _, _ := record.Cut(record.Slice(b.Records, uint64(done.Offset-1-b.First), uint64(b.Count)))
	if b.IsHole() || record.IsPlaceholder(letter) {
		done.Offset = 0 // every cursor has passed offset 0, so the token counts as already done
	}
	return nil
}
