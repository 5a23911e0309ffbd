package catalog

import (
	"cmp"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file serves the null values that have become tombstones after they were written. See manifest.Nulls.

// nullsOf returns the current Nulls of the topic with that id.
func (ks *Keys) nullsOf(id uint64) manifest.Nulls {
	ks.c.mu.RLock()
	defer ks.c.mu.RUnlock()
	if s := ks.c.byID[id]; s != nil {
		return s.staged.Keys.Nulls
	}
	return manifest.Nulls{}
}

// allNulls returns the Nulls that are not zero, by topic; mu is held.
func (ks *Keys) allNulls() map[uint64]manifest.Nulls {
	all := make(map[uint64]manifest.Nulls)
	for id := range ks.topicIDs {
		if n := ks.c.byID[id].staged.Keys.Nulls; n.End > 0 {
			all[id] = n
		}
	}
	return all
}

// HasOutdatedRows reports whether the key file of a run covers t, and only needs to learn which of its null values have
// become tombstones.
func (t *Topic) HasOutdatedRows(run *manifest.Run) bool {
	planned := run.Index.Planned
	return max(t.Keys.Since, t.Keys.PinsSince) <= planned && planned < t.Keys.Nulls.Since
}

// isStoredTombstone reads the record of a row from an outdated key file, and reports whether that is a tombstone by now. So
// lookups go on while the leader indexes the topic again, which may take hours.
func (k *topicKeys) isStoredTombstone(r *pack.KeyRow) (bool, error) {
	impatient := *k
	impatient.patience = pack.NoWait // the lookup of a condition must not delay other produces
	batches, err := impatient.readPacked(r, func(n int) []byte { return make([]byte, n) })
	if pack.IsPending(err) {
		return false, ErrNotIndexed // the download has begun, so a retry succeeds
	}
	if err != nil || len(batches) == 0 || !batches[0].Has(r.Offset) {
		return false, cmp.Or(err, ErrRestoring)
	}
	one := batches[0].Within(r.Offset, r.Offset+1)
	k.visibility().Show(&one)
	return record.TombstoneEnd(one.Records) > 0, nil
}
