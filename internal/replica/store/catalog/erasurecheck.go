package catalog

import (
	"fmt"

	"github.com/logd-io/logd/internal/wire/record"
)

// ErasureCheck tells whether a key's newest record is a placeholder. The index cannot, since an erasure keeps the offset.
type ErasureCheck struct {
	IsErased bool
	checked  erasureMoment
}

// erasureMoment is a record as of an erasure.
type erasureMoment struct {
	topicID uint64
	offset  record.Offset
	erasure uint64
}

// CheckErased brings e up to date for the record that a lookup has found. It reads the record only if its topic has had an
// erasure since its append, and again only after another erasure. It does not wait for the bucket.
func (ks *Keys) CheckErased(e *ErasureCheck, found record.KeyLookup) error {
	now := erasureMoment{found.TopicID, found.Offset, ks.c.View().Urgent} // before the read, so that it is never too new
	if found.Exists && e.checked == now {
		return nil
	}
	*e = ErasureCheck{}
	if !found.Exists || found.Offset >= ks.c.KeysOf(found.TopicID).Due {
		return nil
	}
	t, err := ks.c.FindID(found.TopicID)
	if err != nil {
		return err
	}
	batches, err := ks.c.Records.Read(new(t.NoWait()).WithOpen(), found.Offset, 1, func(n int) []byte { return make([]byte, n) })
	if err != nil {
		return err
	}
	if len(batches) == 0 || batches[0].IsHole() {
		return fmt.Errorf("offset %d was compacted during the lookup", found.Offset)
	}
	b := batches[0]
	rec, _, err := record.Cut(record.Slice(b.Records, uint64(found.Offset-b.First), uint64(b.Count)))
	if err != nil {
		return err
	}
	*e = ErasureCheck{IsErased: record.IsPlaceholder(rec), checked: now}
	return nil
}

// noteErasures notes that topics may have had an erasure up to an index; mu is held.
func (ks *Keys) noteErasures(ids []uint64, index uint64) {
	for _, id := range ids {
		if s := ks.c.byID[id]; s != nil {
			s.erasedAt = index
		}
	}
}

// MayHaveErasureAfter reports whether an entry after that index may have erased in a topic with keys, or asked for its compaction.
func (ks *Keys) MayHaveErasureAfter(id, index uint64) bool {
	ks.c.mu.RLock()
	defer ks.c.mu.RUnlock()
	s := ks.c.byID[id]
	return s != nil && s.erasedAt > index
}
