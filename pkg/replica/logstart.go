package replica

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/manifest"
)

// A node keeps packed entries for followers that are behind: up to slackSegments segments, for between one and two slackPeriods.
const (
	slackSegments = 4
	slackPeriod   = 30 * time.Second
)

// logStart is what maintenance remembers to move the start of the log. Only the atomic fields are shared.
type logStart struct {
	older, newer uint64 // the last packed entry, at the last two samples
	sampledAt    time.Time

	goal       uint64        // the purge in progress; later ones do not prolong it
	purged     atomic.Uint64 // no segment has an entry up to this index
	needsFlush atomic.Bool   // the purge needs a further entry, or further records packed
}

func (e *engine) isPurging() bool { return e.r.topics.View().Purged > e.start.purged.Load() }

// moveStart starts the log at the newest checkpoint that no reader, follower or hold needs to precede (S3).
func (e *engine) moveStart() error {
	r := e.r
	v, holds := r.topics.Holds()
	isLow, isPurging := r.reserve.IsLow(), e.isPurging()
	deleted, packed := v.Lowest, v.LogFloor()
	for _, h := range holds {
		if h.LogFloor() < v.LogFloor() && (isLow || isPurging && v.Urgent > e.start.purged.Load()) {
			h.Release()
		} else {
			deleted, packed = min(deleted, h.LogFloor()), min(packed, h.LogFloor())
		}
	}
	if deleted > 0 {
		if _, err := r.store.Retain(deleted); err != nil {
			return err
		}
	}
	if v.Packed == 0 && !isPurging {
		return nil
	}
	last := uint64(math.MaxUint64)
	if !isLow {
		packed = min(packed, e.firstUnfetched(v))
		if !isPurging {
			last = e.beforeSlack(packed)
		}
		if r.isRaftLeader() {
			last = min(last, e.followers.Slowest())
		}
	}
	_, err := r.store.RetainAfter(packed, last)
	return err
}

// firstUnfetched returns the position from which the log has records whose packs this node has yet to fetch (S1).
func (e *engine) firstUnfetched(v *catalog.View) record.Position {
	packs, runs := e.r.topics.Packs, v.Runs.Between(record.Position(e.r.store.Log().Start().Offset), v.Packed)
	for i := range runs {
		if slices.ContainsFunc(packs.Missing(runs[i:i+1]), func(f manifest.File) bool { return !packs.IsCorrupt(f) }) {
			return runs[i].From
		}
	}
	return math.MaxUint64
}

// beforeSlack returns the last entry that need not stay for followers, or 0 if that would free no segment.
func (e *engine) beforeSlack(packed record.Position) uint64 {
	log, s, last := e.r.store.Log(), &e.start, e.fsm.applied.Load()
	if a, err := log.BatchAt(uint64(packed)); err == nil {
		last = a.Index - 1
	}
	if time.Since(s.sampledAt) >= slackPeriod {
		s.older, s.newer, s.sampledAt = s.newer, last, time.Now()
	}
	starts := slices.DeleteFunc(log.SegmentStarts(), func(index uint64) bool { return index > last+1 })
	if last = s.older; len(starts) > slackSegments {
		last = max(last, starts[len(starts)-slackSegments]-1)
	}
	if len(starts) < 2 || last+1 < starts[1] {
		return 0
	}
	return last
}

// advancePurge works towards the removal of the segments with purged records (S10). The last of them must be ended, and
// followed by a checkpoint whose records are all packed. The result says whether that checkpoint is due.
func (e *engine) advancePurge() (needsCheckpoint bool) {
	log, s, v := e.r.store.Log(), &e.start, e.r.topics.View()
	if s.goal == s.purged.Load() {
		if s.goal = v.Purged; s.goal == s.purged.Load() {
			return false
		}
	}
	starts, needsFlush := log.SegmentStarts(), false
	switch n, _ := slices.BinarySearch(starts, s.goal+1); {
	case n == 0:
		if log.Stats().GoingBytes == 0 {
			s.purged.Store(s.goal)
			e.packer.Wake()
		}
	case n == len(starts) || e.fsm.applied.Load() < starts[n]-1:
		log.EndSegment(s.goal)
		needsFlush = true
	default:
		next, ok := e.r.store.CheckpointFrom(starts[n] - 1)
		needsCheckpoint, needsFlush = !ok, next > v.LogFloor()
	}
	if s.needsFlush.Swap(needsFlush) != needsFlush {
		e.packer.Wake()
	}
	return needsCheckpoint
}
