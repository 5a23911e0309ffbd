package catalog

import (
	"fmt"

	"github.com/logd-io/logd/pkg/record"
)

// This file finds out whether a Reader has missed something. A running reader knows its offset in each partition. A bookmark
// has only sums over all partitions, which suffice because offsets, floors and horizons never fall.

// checkNothingMissed runs after the reads of a page, since a deletion between an earlier check and a read would go unnoticed.
// It returns the sum of the partitions' horizons, for the bookmark.
func (r *Reader) checkNothingMissed() (horizonSum uint64, _ error) {
	if r.query.Backward {
		// Retention only makes the topic end sooner. And a tombstone comes before the records that it deletes.
		r.resumed = nil
		return 0, nil
	}
	r.c.mu.RLock()
	defer r.c.mu.RUnlock()
	for _, p := range r.partitions {
		s := r.c.byID[p.ID]
		if s == nil { // the reads may have taken the records of a deleted topic for a hole
			return 0, ErrNotFound
		}
		if r.resumed == nil && s.staged.Keys.HasPassed(p.returned, p.lowestClean) {
			return 0, fmt.Errorf("partition %d, offset %d: %w", p.number, p.returned, ErrTombstonesMissed)
		}
		horizonSum += uint64(s.staged.Keys.Horizon)
	}
	if r.resumed == nil {
		return horizonSum, nil
	}
	if err := r.checkResumed(horizonSum); err != nil {
		return 0, err
	}
	// The bookmark does not tell the clean offsets of the earlier reads. Where it matters, they were at least the horizon.
	for _, p := range r.partitions {
		p.lowestClean = r.c.byID[p.ID].staged.Keys.Horizon
	}
	r.resumed = nil
	return horizonSum, nil
}

// checkResumed compares the partitions with the bookmark; mu is held.
//
// For example, a bookmark at position 500 was made with the offsets 20 and 30, and has the sum 50. A trim then deletes the second
// partition up to offset 34. The first records from position 500 on now have the offsets 20 and 34, so 4 offsets have vanished.
func (r *Reader) checkResumed(horizonSum uint64) error {
	var offsetSum uint64
	for _, p := range r.partitions {
		offsetSum += uint64(p.returned)
	}
	vanished := record.Offset(offsetSum - min(offsetSum, r.resumed.offsetSum))
	// Compaction makes offsets vanish too, but loses nothing.
	if vanished > 0 && r.hasFloorPassedBookmark() {
		return fmt.Errorf("up to %d after the bookmark: %w", vanished, ErrRecordsMissed)
	}
	if horizonSum == r.resumed.horizonSum { // no tombstone has expired since
		return nil
	}
	for _, p := range r.partitions {
		// Any of the vanished offsets may be in this partition, and may have been a tombstone.
		offset := p.returned - min(p.returned, vanished)
		if r.c.byID[p.ID].staged.Keys.Horizon > offset {
			return fmt.Errorf("partition %d, offset %d: %w", p.number, offset, ErrTombstonesMissed)
		}
	}
	return nil
}

// hasFloorPassedBookmark reports whether a floor has moved over positions that follow the bookmark since that was made; mu is held.
func (r *Reader) hasFloorPassedBookmark() bool {
	position := r.resumed.position
	var floorSum uint64
	hasDeleted := false
	for _, p := range r.partitions {
		t := &r.c.byID[p.ID].staged
		floorSum += distance(position, t.Floor)
		// A partition's first record moves its floor too. One that still begins at offset 0 has deleted nothing.
		hasDeleted = hasDeleted || t.Floor > position && t.Keys.LowestAt(t.Floor, p.returned) > 0
	}
	return hasDeleted && floorSum != r.resumed.floorSum || r.c.View().Lowest > position
}

// stagedIndex returns the index of the newest entry whose effect a finished read may have seen.
func (c *Catalog) stagedIndex() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.applied
}
