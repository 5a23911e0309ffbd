package maintenance

import (
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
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

// logStart is what the Maintainer remembers to move the start of the log. Only Run uses the fields that are not atomic.
type logStart struct {
	older, newer uint64 // the last packed entry, at the last two samples
	sampledAt    time.Time

	goal       uint64          // the entry up to which the purge in progress removes segments; later purges do not prolong it
	goalAt     time.Time       // when it became the goal
	goalFloor  record.Position // the log must start here to reach the goal; 0: not known yet
	purged     atomic.Uint64   // no segment has an entry up to this index
	needsFlush atomic.Bool     // the purge needs a further entry, or further records packed
}

// isPurging reports whether the log may still have records that a purge has removed from the packs.
func (m *Maintainer) isPurging() bool { return m.cfg.Catalog.View().Purged > m.start.purged.Load() }

// moveStart starts the log at the newest checkpoint before which nothing is needed any more: not by a reader, a
// follower that is catching up, or a hold, such as that of a backup (S3).
func (m *Maintainer) moveStart(ctx context.Context) error {
	v, holds := m.cfg.Catalog.Holds.List()
	isLow := m.cfg.Reserve.IsLow()
	isPurging := m.isPurging()
	isErasing := isPurging && v.Urgent > m.start.purged.Load()
	deleted := v.Lowest
	packed := v.LogFloor()
	for _, h := range holds {
		switch {
		case h.LogFloor() >= v.LogFloor():
		case isLow:
			// A slow backup would otherwise keep the cluster from accepting records.
			h.Release()
		case isErasing && h.LogFloor() < m.start.goalFloor:
			h.YieldToErasure()
		}
		if !h.HasEnded() {
			deleted = min(deleted, h.LogFloor())
			packed = min(packed, h.LogFloor())
		}
	}
	if deleted > 0 {
		if _, err := m.cfg.Store.Retain(deleted); err != nil {
			return err
		}
	}
	if m.cfg.Catalog.Format() < entry.FormatTables {
		return nil // nothing is packed, and the older release must still open the log
	}
	// Until its packs arrive, the log is this node's only copy of those records (S1).
	if !isLow {
		packed = min(packed, m.firstUnfetched(v))
	}
	last := m.lastEntryBelow(packed)
	isTight := m.cfg.Reserve.IsTight()
	if !isTight {
		// Without these entries, a follower that is a little behind would have to drop its log for a checkpoint.
		forFollowers := m.beforeFollowers(last)
		if !isPurging {
			last = m.beforeSlack(last)
		}
		last = min(last, forFollowers)
	}
	if _, err := m.cfg.Store.RetainAfter(packed, last); err != nil {
		return err
	}
	if isLow { // spare checkpoints save replays, so small ones stay for as long as tasks have their space
		if free, _ := m.cfg.Reserve.ForPacks(); free < m.cfg.SegmentBytes || m.cfg.Store.StateBytes() > raftstore.SmallBytes {
			m.cfg.Store.DropSpareCheckpoints()
		}
	}
	// The checkpoints of a long log lie far apart. Until the start reaches the next, packed records would take their space twice.
	starts := m.startsUpTo(last)
	freed := len(starts) - 1
	isWorthAReplay := freed >= replaySegments+m.stateSegments() && v.Packed > v.Lowest
	if freed < 1 || !isTight && !isWorthAReplay {
		return nil
	}
	if err := m.cfg.ComputeCheckpoint(ctx, starts[min(len(starts)-1, replaySegments+m.stateSegments())]-1); err != nil {
		return err
	}
	_, err := m.cfg.Store.RetainAfter(packed, last)
	return err
}

// stateSegments returns how many segments have four times the size of a checkpoint. To free fewer is not worth writing
// or sending one.
func (m *Maintainer) stateSegments() int {
	return int(4 * int64(m.cfg.Store.StateBytes()) / m.cfg.SegmentBytes)
}

// lastEntryBelow returns the last applied entry before the record at a position, or 0 if that is unknown.
func (m *Maintainer) lastEntryBelow(position record.Position) uint64 {
	log := m.cfg.Store.Log()
	applied := m.cfg.State.Applied()
	if uint64(position) >= log.Visible() {
		return applied
	}
	if found, err := log.Batches(nil, uint64(position), 1); err == nil {
		return found[0].Index - 1
	}
	return 0
}

// startsUpTo returns the first entries of the segments that could begin the log if it needed no entry up to last.
func (m *Maintainer) startsUpTo(last uint64) []uint64 {
	return slices.DeleteFunc(m.cfg.Store.Log().SegmentStarts(), func(index uint64) bool { return index > last+1 })
}

// beforeFollowers lowers last, the last entry that may be removed, to the last one that all followers have. It leaves
// last alone if a follower lags too far. That follower then starts over from a checkpoint.
func (m *Maintainer) beforeFollowers(last uint64) uint64 {
	if !m.cfg.IsRaftLeader() {
		return last
	}
	slowest := min(last, m.cfg.Followers.Slowest(followerPatience+time.Duration(m.cfg.Store.StateBytes()/slowLinkRate)*time.Second))
	if len(m.startsUpTo(last))-len(m.startsUpTo(slowest)) > followerSegments+m.stateSegments() {
		return last
	}
	return slowest
}

// firstUnfetched returns the position from which the log has records whose packs this node has yet to fetch (S1).
func (m *Maintainer) firstUnfetched(v *catalog.View) record.Position {
	packs := m.cfg.Catalog.Packs
	runs := v.Runs.Between(record.Position(m.cfg.Store.Log().Start().Offset), v.Packed)
	for i := range runs {
		if slices.ContainsFunc(packs.Missing(runs[i:i+1]), func(f manifest.File) bool { return !packs.IsCorrupt(f) }) {
			return runs[i].From
		}
	}
	return math.MaxUint64
}

// beforeSlack lowers last by the entries that stay for followers. It returns 0 if that would free no segment.
func (m *Maintainer) beforeSlack(last uint64) uint64 {
	s := &m.start
	if time.Since(s.sampledAt) >= slackPeriod {
		s.older = s.newer
		s.newer = last
		s.sampledAt = time.Now()
	}
	starts := m.startsUpTo(last)
	last = s.older
	if len(starts) > slackSegments {
		last = max(last, starts[len(starts)-slackSegments]-1)
	}
	if len(starts) < 2 || last+1 < starts[1] {
		return 0
	}
	return last
}

// advancePurge works towards the removal of the segments with purged records, since an erasure is complete only when no
// file has its values (S8). The log must end the last of these segments, and then needs a later checkpoint whose records
// are all packed. The result says whether that checkpoint is due.
func (m *Maintainer) advancePurge() (needsCheckpoint bool) {
	log := m.cfg.Store.Log()
	s := &m.start
	v := m.cfg.Catalog.View()
	s.goalFloor = 0
	if s.goal == s.purged.Load() {
		s.goal = v.Purged
		s.goalAt = time.Now()
		if s.goal == s.purged.Load() {
			return false
		}
	}
	starts := log.SegmentStarts()
	needsFlush := false
	later := log.Start().Index + 1 // only a move of the start removes a segment, even if the start is already at its end
	switch n, _ := slices.BinarySearch(starts, s.goal+1); {
	case n == 0:
		// A segment that awaits its removal still has the erased values on disk.
		if log.Stats().GoingBytes == 0 {
			s.purged.Store(s.goal)
			m.cfg.WakePacker()
		}
	case n == len(starts) || m.cfg.State.Applied() < max(starts[n]-1, later):
		log.EndSegment(s.goal)
		free, _, _ := m.cfg.Reserve.State() // without space for a new segment, further entries would not help
		needsFlush = n < len(starts) || !m.cfg.Reserve.IsLow() || free >= uint64(m.cfg.SegmentBytes)
	default:
		next, ok := m.cfg.Store.CheckpointFrom(max(starts[n]-1, later))
		needsCheckpoint = !ok
		needsFlush = next > v.LogFloor()
		s.goalFloor = next
	}
	if s.needsFlush.Swap(needsFlush) != needsFlush {
		m.cfg.WakePacker()
	}
	return needsCheckpoint
}
