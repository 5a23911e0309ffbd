package replica

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/pkg/raftstore"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/manifest"
)

// A node keeps packed entries for followers that are behind: up to slackSegments segments, for between one and two slackPeriods.
const (
	slackSegments = 4
	slackPeriod   = 30 * time.Second
)

// The leader keeps more for a follower that catches up: followerSegments segments, until the follower has made no progress for
// followerPatience. Both grow with the checkpoint that it may have to install first, at slowLinkRate bytes a second (I33).
const (
	followerSegments = 16
	followerPatience = time.Minute
	slowLinkRate     = 64 << 10
)

// replaySegments is the most segments that one computed checkpoint frees. Unless space is tight, it is also the least.
const replaySegments = 16

// logStart is what maintenance remembers to move the start of the log. Only the atomic fields are shared.
type logStart struct {
	older, newer uint64 // the last packed entry, at the last two samples
	sampledAt    time.Time

	goal       uint64          // the purge in progress; later ones do not prolong it
	goalFloor  record.Position // the log must start here to reach the goal; 0: not known yet
	purged     atomic.Uint64   // no segment has an entry up to this index
	needsFlush atomic.Bool     // the purge needs a further entry, or further records packed
}

func (e *engine) isPurging() bool { return e.r.topics.View().Purged > e.start.purged.Load() }

// moveStart starts the log at the newest checkpoint that no reader, follower or hold needs to precede (S3).
func (e *engine) moveStart() error {
	r := e.r
	v, holds := r.topics.Holds()
	isLow := r.reserve.IsLow()
	isPurging := e.isPurging()
	isErasing := isPurging && v.Urgent > e.start.purged.Load()
	deleted := v.Lowest
	packed := v.LogFloor()
	for _, h := range holds {
		switch {
		case h.LogFloor() >= v.LogFloor():
		case isLow:
			h.Release()
		case isErasing && h.LogFloor() < e.start.goalFloor:
			h.YieldToErasure()
		}
		if !h.HasEnded() {
			deleted, packed = min(deleted, h.LogFloor()), min(packed, h.LogFloor())
		}
	}
	if deleted > 0 {
		if _, err := r.store.Retain(deleted); err != nil {
			return err
		}
	}
	if r.topics.Format() < entry.FormatTables {
		return nil // nothing is packed, and the older release must still open the log
	}
	if !isLow {
		packed = min(packed, e.firstUnfetched(v))
	}
	last := e.lastEntryBelow(packed)
	isTight := r.reserve.IsTight()
	if !isTight {
		forFollowers := e.beforeFollowers(last)
		if !isPurging {
			last = e.beforeSlack(last)
		}
		last = min(last, forFollowers)
	}
	if _, err := r.store.RetainAfter(packed, last); err != nil {
		return err
	}
	if isLow { // spare checkpoints save replays, so small ones stay for as long as tasks have their space
		if free, _ := r.reserve.ForPacks(); free < r.cfg.SegmentBytes || r.store.StateBytes() > raftstore.SmallBytes {
			r.store.DropSpareCheckpoints()
		}
	}
	// The checkpoints of a long log lie far apart. Until the start reaches the next, packed records would take their space twice.
	starts := e.startsUpTo(last)
	if n := len(starts) - 1; n < 1 || !isTight && (n < replaySegments+e.stateSegments() || v.Packed <= v.Lowest) {
		return nil
	}
	if err := r.repair.ComputeCheckpoint(e.trans.Context(), starts[min(len(starts)-1, replaySegments+e.stateSegments())]-1); err != nil {
		return err
	}
	_, err := r.store.RetainAfter(packed, last)
	return err
}

// stateSegments returns how many segments are worth writing or sending a checkpoint.
func (e *engine) stateSegments() int {
	return int(4 * int64(e.r.store.StateBytes()) / e.r.cfg.SegmentBytes)
}

// lastEntryBelow returns the last applied entry before the record at a position, or 0 if that is unknown.
func (e *engine) lastEntryBelow(position record.Position) uint64 {
	log := e.r.store.Log()
	applied := e.fsm.applied.Load()
	if uint64(position) >= log.Visible() {
		return applied
	}
	if found, err := log.Batches(nil, uint64(position), 1); err == nil {
		return found[0].Index - 1
	}
	return 0
}

// startsUpTo returns the first entries of the segments that could begin the log if it needed no entry up to last.
func (e *engine) startsUpTo(last uint64) []uint64 {
	return slices.DeleteFunc(e.r.store.Log().SegmentStarts(), func(index uint64) bool { return index > last+1 })
}

// beforeFollowers lowers last to what the followers of a leader have. One that lags too far starts over from a checkpoint.
func (e *engine) beforeFollowers(last uint64) uint64 {
	if !e.r.isRaftLeader() {
		return last
	}
	slowest := min(last, e.followers.Slowest(followerPatience+time.Duration(e.r.store.StateBytes()/slowLinkRate)*time.Second))
	if len(e.startsUpTo(last))-len(e.startsUpTo(slowest)) > followerSegments+e.stateSegments() {
		return last
	}
	return slowest
}

// firstUnfetched returns the position from which the log has records whose packs this node has yet to fetch (S1).
func (e *engine) firstUnfetched(v *catalog.View) record.Position {
	packs := e.r.topics.Packs
	runs := v.Runs.Between(record.Position(e.r.store.Log().Start().Offset), v.Packed)
	for i := range runs {
		if slices.ContainsFunc(packs.Missing(runs[i:i+1]), func(f manifest.File) bool { return !packs.IsCorrupt(f) }) {
			return runs[i].From
		}
	}
	return math.MaxUint64
}

// beforeSlack lowers last by the entries that stay for followers. It returns 0 if that would free no segment.
func (e *engine) beforeSlack(last uint64) uint64 {
	s := &e.start
	if time.Since(s.sampledAt) >= slackPeriod {
		s.older = s.newer
		s.newer = last
		s.sampledAt = time.Now()
	}
	starts := e.startsUpTo(last)
	last = s.older
	if len(starts) > slackSegments {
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
	log := e.r.store.Log()
	s := &e.start
	v := e.r.topics.View()
	s.goalFloor = 0
	if s.goal == s.purged.Load() {
		s.goal = v.Purged
		if s.goal == s.purged.Load() {
			return false
		}
	}
	starts := log.SegmentStarts()
	needsFlush := false
	later := log.Start().Index + 1 // only a move of the start removes a segment, even if the start is already at its end
	switch n, _ := slices.BinarySearch(starts, s.goal+1); {
	case n == 0:
		if log.Stats().GoingBytes == 0 {
			s.purged.Store(s.goal)
			e.packer.Wake()
		}
	case n == len(starts) || e.fsm.applied.Load() < max(starts[n]-1, later):
		log.EndSegment(s.goal)
		room, _, _ := e.r.reserve.State() // without space for a new segment, further entries would not help
		needsFlush = n < len(starts) || !e.r.reserve.IsLow() || room >= uint64(e.r.cfg.SegmentBytes)
	default:
		next, ok := e.r.store.CheckpointFrom(max(starts[n]-1, later))
		needsCheckpoint, needsFlush = !ok, next > v.LogFloor()
		s.goalFloor = next
	}
	if s.needsFlush.Swap(needsFlush) != needsFlush {
		e.packer.Wake()
	}
	return needsCheckpoint
}
