package catalog

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/wire/bookmark"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// This file finds out whether a Reader has missed something. A running reader knows its offset in each partition. A bookmark
// has only sums over all partitions, which suffice because offsets, floors and horizons never fall.

// TombstonesMissedError is ErrTombstonesMissed with the reader's place.
type TombstonesMissedError struct {
	Partition int
	Offset    record.Offset
	IsUndone  bool // a restore has taken records away, for which no tombstone will come
}

func (e *TombstonesMissedError) Error() string {
	return fmt.Sprintf("partition %d, offset %d: %v", e.Partition, e.Offset, ErrTombstonesMissed)
}

func (e *TombstonesMissedError) Unwrap() error { return ErrTombstonesMissed }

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
			return 0, &TombstonesMissedError{Partition: p.number, Offset: p.returned}
		}
		horizonSum += uint64(s.staged.Keys.Horizon)
	}
	if r.resumed != nil {
		if err := r.checkResumed(horizonSum); err != nil {
			return 0, err
		}
		r.restoreCleanOffsets()
		r.resumed = nil
	}
	r.advanceCleanIndex()
	return horizonSum, nil
}

// recoverFrom returns nil if it has moved p past the cause of a failed read, and otherwise explains the error.
//
// Once compaction has removed the records at a floor, the lowest offset is an estimate, and may lie beyond offsets that no floor
// has passed. If the floor is behind the reader, compaction alone has removed the offsets up to the lowest. They are a hole.
func (r *Reader) recoverFrom(p *mergedPartition, err error) error {
	err = r.explain(p, err)
	if r.query.Backward || !errors.Is(err, ErrRecordsMissed) {
		return err
	}
	checkLoads := r.c.WatchLoads() // an older state would have a lower floor
	now, findErr := r.c.FindID(p.ID)
	if findErr != nil {
		return findErr
	}
	lowest, lowestErr := r.c.Records.ReadableFrom(now.with(r.query.Patience), p.offset)
	floor, exists := r.c.stagedFloor(p.ID) // after the search, so that it covers all that the search has seen deleted
	if failure := cmp.Or(lowestErr, checkLoads()); failure != nil {
		return failure
	}
	unreadFrom := max(r.position, r.merge.positionAt(p.head))
	if !exists || floor > unreadFrom || lowest == p.offset {
		return err
	}
	r.merge.move(p, lowest, p.head)
	return nil
}

// stagedFloor returns a position below which lie all records of a partition that a finished read may have found deleted.
func (c *Catalog) stagedFloor(id uint64) (_ record.Position, exists bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	s := c.byID[id]
	if s == nil {
		return 0, false
	}
	return max(s.staged.Floor, c.View().Lowest), true
}

// restoreCleanOffsets replaces the clean offsets of the reads before the bookmark, which that does not tell; mu is held.
func (r *Reader) restoreCleanOffsets() {
	for _, p := range r.partitions {
		k := &r.c.byID[p.ID].staged.Keys
		p.lowestClean = k.Horizon // where it matters, or checkResumed would have refused
		if r.mayMiss(k.Expiry.AgingIndex) {
			p.lowestClean = max(k.Horizon, k.Aging)
		}
	}
}

// mayMiss reports whether the reader needs none of the unread tombstones that had taken effect by the entry with that index.
func (r *Reader) mayMiss(index uint64) bool { return r.cleanIndex > 0 && index <= r.cleanIndex }

// advanceCleanIndex notes the current entry if the reader needs no tombstone that has taken effect so far; mu is held. That is
// so at its first page, and whenever it has passed all clean offsets. Otherwise a reader of many weeks would count as slow.
func (r *Reader) advanceCleanIndex() {
	for _, p := range r.partitions {
		if max(p.returned, p.lowestClean) < r.c.byID[p.ID].staged.Keys.Clean {
			return
		}
	}
	r.cleanIndex = r.c.applied
}

// checkResumed compares the partitions with the bookmark; mu is held.
//
// For example, a bookmark at position 500 was made with the offsets 20 and 30, and has the sum 50. A trim then deletes the second
// partition up to offset 34. The first records from position 500 on now have the offsets 20 and 34, so 4 offsets have vanished.
func (r *Reader) checkResumed(horizonSum uint64) error {
	offsetSum := r.offsetSum()
	// With slack, each partition may begin lower than it did. That must not cancel out a loss.
	highestSum := offsetSum + r.span.slack*uint64(len(r.partitions))
	vanished := record.Offset(highestSum - min(highestSum, r.resumed.OffsetSum))
	// Compaction makes offsets vanish too, but loses nothing.
	if (vanished > 0 || r.span.mayBeginEarlier) && r.hasFloorPassedBookmark() {
		sums := &commitlog.OutOfRangeError{Offset: r.resumed.OffsetSum, Lowest: highestSum}
		for _, p := range r.partitions {
			sums.Next += uint64(p.Next)
		}
		sums.Next = max(sums.Next, sums.Lowest)
		return fmt.Errorf("in the sum of all partitions: %w: %w", ErrRecordsMissed, sums)
	}
	if horizonSum == r.resumed.HorizonSum { // no tombstone has expired since
		return nil
	}
	for _, p := range r.partitions {
		k := &r.c.byID[p.ID].staged.Keys
		if p.PositionAfter <= r.resumed.Position || r.mayMiss(k.Expiry.HorizonIndex) {
			continue
		}
		// Any of the vanished offsets may be in this partition, and may have been a tombstone.
		offset := p.returned - min(p.returned, vanished)
		if k.Horizon > offset {
			return &TombstonesMissedError{Partition: p.number, Offset: offset}
		}
	}
	return nil
}

// hasFloorPassedBookmark reports whether a floor has moved over positions that follow the bookmark since that was made; mu is held.
func (r *Reader) hasFloorPassedBookmark() bool {
	position := r.resumed.Position
	var floorSum uint64
	hasDeleted := false
	for _, p := range r.partitions {
		t := &r.c.byID[p.ID].staged
		floorSum += bookmark.Distance(position, t.Floor)
		// A partition's first record moves its floor too. One that still begins at offset 0 has deleted nothing.
		hasDeleted = hasDeleted || t.Floor > position && t.LowestAt(t.Keys.Compaction, p.returned) > 0
	}
	return hasDeleted && floorSum != r.resumed.FloorSum || r.c.View().Lowest > position
}

// stagedIndex returns the index of the newest entry whose effect a finished read may have seen.
func (c *Catalog) stagedIndex() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.applied
}
