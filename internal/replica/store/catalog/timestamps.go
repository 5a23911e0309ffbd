package catalog

import (
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// The methods in this file shorten searches by the records' own timestamps. They read only the indexes of packs.

// SkipOlder returns the first offset, from the given one on, at which t may have a timestamp of at least unixNano.
func (rs *Records) SkipOlder(t Topic, from record.Offset, unixNano int64) (record.Offset, error) {
	err := rs.c.withView(&t, func(v *View) error {
		canSkip := func(k *pack.Chunk) bool {
			// The placeholder of a record that awaits its purge has the append time.
			hasLaterPlaceholder := k.Newest >= unixNano && v.visibilityOf(&t).Hides(k.First, k.Next)
			isOlder := k.MaxTimestamp != 0 && k.MaxTimestamp < unixNano && !hasLaterPlaceholder
			return isOlder || k.Next <= from
		}
		runs := v.Runs.Between(t.Floor, t.PositionAfter)
		for i := range runs {
			for k, err := range rs.c.Packs.Chunks(&runs[i], t.ID, t.Floor, canSkip) {
				if err != nil || !canSkip(k) {
					return err
				}
				from = max(from, k.Next)
			}
		}
		return nil
	})
	return from, err
}

// LatestChunk returns the offsets of the chunk that probably has the highest timestamp of t's packed records. The range
// is empty if no index tells.
func (rs *Records) LatestChunk(t Topic) (from, to record.Offset, _ error) {
	var latest pack.Chunk
	canSkip := func(k *pack.Chunk) bool { return k.MaxTimestamp <= latest.MaxTimestamp }
	err := rs.c.withView(&t, func(v *View) error {
		runs := v.Runs.Between(t.Floor, t.PositionAfter)
		// The newest run mostly has the result, and the blocks of the others then stay unread.
		for i := len(runs) - 1; i >= 0; i-- {
			for k, err := range rs.c.Packs.Chunks(&runs[i], t.ID, t.Floor, canSkip) {
				if err != nil {
					return err
				}
				// The highest timestamp of the chunk with the floor may be that of a deleted record.
				if !canSkip(k) && k.Position >= t.Floor {
					latest = *k
				}
			}
		}
		return nil
	})
	return latest.First, min(latest.Next, t.ReadEnd()), err
}
