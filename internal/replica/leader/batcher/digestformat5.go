package batcher

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// Digests leave out a record's trace context, since each try of a request may have another. Up to format 5 they included it, and
// a request id keeps that digest until it expires, normally a day after the migration.

// keepFormat5Digests gives a group the digests of format 5 if the cluster had that format at the group's first try.
func (b *Batcher) keepFormat5Digests(batch *Batch) {
	if batch.format5Digests == nil {
		return
	}
	old := batch.stored()
	old.Digests = slices.Clone(batch.digests)
	for i, digest := range batch.format5Digests {
		if digest != 0 {
			old.Digests[i] = digest
		}
	}
	m := b.cfg.State.LockMachine()
	defer b.cfg.State.UnlockMachine()
	for at, group := range record.Groups(batch.Parts) {
		digests := old.Digests[at:][:len(group)]
		if slices.Equal(digests, batch.digests[at:][:len(group)]) {
			continue
		}
		if isRetry(m.FindDuplicates(&old, at, at+len(group))) {
			copy(batch.digests[at:], digests)
		}
	}
}

// isRetry reports whether the machine has found parts of a group with equal digests, and none with others.
func isRetry(found []machine.PartOutcome) bool {
	isVerified := func(o machine.PartOutcome) bool { return o.Verified }
	isOther := func(o machine.PartOutcome) bool { return o.Verdict == machine.OtherRecords }
	return slices.ContainsFunc(found, isVerified) && !slices.ContainsFunc(found, isOther)
}
