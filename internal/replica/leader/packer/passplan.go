package packer

import (
	"time"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// A pass over a topic is planned by two questions. causesOfPass says whether one is due; a mistake there costs time or
// space. reachOfPass says how far it may go; a mistake there deletes records. Both depend only on their arguments.

// planPass returns the plan of a pass over t, if one is due and has something to do.
func (l *leader) planPass(v *catalog.View, t *catalog.Topic, outdated map[string]record.TopicConfig, disk Disk) (_ passTopic, isDue bool) {
	_, isAwaited := l.purge.passes[t.ID]
	_, isStuck := l.keys.stuck[t.ID]
	horizonLimit := t.HorizonLimit()
	kafka, err := l.Catalog.KafkaSettingsOf(t)
	if err != nil {
		return passTopic{}, false
	}
	causes := causesOfPass(t, passSigns{
		now:          l.Guarded.Read().Stamp, // as in endPass, or a pass could find its own time in the future
		hasAged:      l.hasAgedTombstones(t, outdated) && !l.isResting(v, t),
		horizonLimit: horizonLimit,
		// A pass covers only packs, so one before the purge's flush would miss the newest tombstones.
		isAwaited:   isAwaited && v.LogFloor() >= l.purge.end,
		isStuck:     isStuck,
		isDiskShort: disk.IsShort,
		storedBytes: l.Usage().Topics[t.ID],
		countedBytes: func() uint64 {
			if kafka.CountsPacked() {
				return uint64(l.Usage().Topics[t.ID])
			}
			extent, _ := l.Catalog.Space.Extent(*t)
			return extent.Bytes
		},
	})
	if causes == (passCauses{}) || l.isDisputed(t, outdated) || !l.areSiblingsIndexed(v, t) {
		return passTopic{}, false
	}

	packedEnd, err := l.Catalog.Records.OffsetFrom(*t, v.Packed)
	_, isOutdated := outdated[t.Name]
	bounds := passBounds{
		packedEnd: packedEnd, readEnd: t.ReadEnd(), horizonLimit: horizonLimit, isOutdated: isOutdated, progress: l.progressOf(v, t),
	}
	if t.Config.CompactionLag > 0 {
		bounds.lagThrough, bounds.lagHorizon = l.lagLimits(t)
	}
	if segment, ok := kafka.ActiveSegment(); ok && err == nil {
		bounds.hasActive = true
		bounds.activeFrom, err = l.activeFrom(v, t, segment)
	}
	// If a swap has changed the runs since v, packedEnd may not fit them.
	if err != nil || l.Catalog.View().Last != v.Last {
		return passTopic{}, false
	}
	return reachOfPass(t, causes, bounds)
}

// passSigns is what the leader knows about a topic beside its replicated state.
type passSigns struct {
	now          time.Time
	hasAged      bool          // the tombstones below Keys.Aging have waited for tombstone_age, and the topic does not rest
	horizonLimit record.Offset // see machine.Topic.HorizonLimit
	isAwaited    bool          // a purge waits for a pass, and has packed the log
	isStuck      bool          // the last pass has skipped a run
	isDiskShort  bool
	storedBytes  int64 // in packs

	countedBytes func() uint64 // what counts towards retain_size; it reads the index, so it is called last
}

// passCauses says why a pass is due. With the zero value, none is.
type passCauses struct {
	isForced   bool // a purge waits for it
	isOrdinary bool // records may be replaced or deleted, and removing them is worth a pass
	isAged     bool // tombstones have expired
	isAhead    bool // the time of the last pass lies in the future, and must be replaced
}

// causesOfPass says whether a pass over t is due, and why.
func causesOfPass(t *catalog.Topic, s passSigns) passCauses {
	k := &t.Keys
	sincePass := s.now.Sub(time.Unix(0, k.PassedAt))
	lag := t.Config.CompactionLag
	isPaused := lag > 0 && sincePass < lagPause(lag)
	// If only the last record is left to remove, each pass would end as the one before, and the next would be due at once.
	isWaiting := s.horizonLimit < k.Aging && k.AwaitsRecord
	return passCauses{
		isForced:   s.isAwaited,
		isOrdinary: isDirty(t) && !isPaused && isWorthAPass(t, sincePass, s),
		isAged:     s.hasAged && !isWaiting,
		isAhead:    sincePass < -maxClockLead,
	}
}

// isDirty reports whether t may have records that a pass would remove, or a clean offset that it must raise.
func isDirty(t *catalog.Topic) bool {
	k := &t.Keys
	mayHaveReplaced := t.Config.Keys == record.KeysNewest && (t.Next > k.Clean || k.PassedAt == 0)
	// A mirror's copy takes its clean offset and horizon from the source. Until its own first pass, they do not show
	// whether its tombstones have taken effect here.
	mayHaveDeleted := k.TombstoneEnd > k.Clean || k.PassedAt == 0 && k.TombstoneEnd > 0
	mayReachMinHorizon := k.Clean < k.MinHorizon && k.MinHorizon <= t.Next
	return mayHaveReplaced || mayHaveDeleted || mayReachMinHorizon
}

// isWorthAPass reports whether a dirty topic should get its pass now.
func isWorthAPass(t *catalog.Topic, sincePass time.Duration, s passSigns) bool {
	isOverdue := sincePass >= min(t.Config.EffectiveTombstoneAge(), passInterval)
	hasDoubled := s.storedBytes >= 2*t.Keys.Size
	if s.isStuck || s.isDiskShort || isOverdue || hasDoubled || t.AwaitsPass() {
		return true
	}
	size := uint64(t.Config.RetainSize)
	return size > 0 && s.countedBytes() > size+size/4 // retention may be waiting for the pass
}

// passBounds has the offsets of a topic that a pass must not exceed.
type passBounds struct {
	packedEnd    record.Offset // a pass sees only packs
	readEnd      record.Offset // the first record of an open transaction, or else the topic's end
	horizonLimit record.Offset // see machine.Topic.HorizonLimit
	// lagThrough and lagHorizon are the results of lagLimits. They count only in a topic with a compaction_lag.
	lagThrough, lagHorizon record.Offset
	isOutdated             bool   // the voters do not agree on the topic's settings yet
	progress               uint64 // see passTopic

	hasActive  bool // Kafka's settings spare the records from activeFrom on
	activeFrom record.Offset
}

// reachOfPass returns how far a pass that is due may compact t, and remove tombstones. ok is false if the pass must
// wait, or would change nothing.
func reachOfPass(t *catalog.Topic, causes passCauses, b passBounds) (_ passTopic, ok bool) {
	k := &t.Keys
	lag := t.Config.CompactionLag
	end := min(b.packedEnd, b.readEnd) // an open value must replace nothing, since it may be aborted (T6)
	if b.isOutdated {
		end = min(end, k.Due) // only what an erasure has asked for goes ahead of the voters' agreement
	}
	if b.hasActive {
		end = min(end, max(b.activeFrom, k.Due, k.Clean))
	}
	removesTombstones := causes.isAged
	if lag > 0 {
		// An unfinished pass with a shorter lag has already compacted some runs up to Through, and Through cannot fall.
		// Wait until the records below it are old enough, or the other runs would lose young records.
		if k.Through > b.lagThrough {
			return passTopic{}, false
		}
		end = min(end, b.lagThrough)
		removesTombstones = removesTombstones && k.Aging <= b.lagHorizon
	}
	if end < k.Clean { // the pass would lower the clean offset
		return passTopic{}, false
	}
	isFirst := k.PassedAt == 0 && end > 0
	advances := (causes.isForced || causes.isOrdinary) && (isFirst || end > k.Clean)
	if !advances && !removesTombstones && !causes.isAhead {
		return passTopic{}, false
	}

	p := passTopic{
		id: t.ID, mode: t.Config.Keys, coversPins: k.CoversPins(), nullsSince: k.Nulls.Since, lag: lag,
		through: max(end, k.Through), horizon: k.Horizon,
	}
	if removesTombstones {
		p.horizon = min(k.Aging, b.horizonLimit)
		p.keepsLast = b.horizonLimit < k.Aging
		if k.TombstoneEnd <= k.Aging {
			p.progress = b.progress
		}
	}
	return p, true
}
