package packer

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// lagPause returns the shortest time between two ordinary passes over a topic with that compaction_lag. In a busy
// topic, more records become old enough at every moment, so without a pause a pass would always be due.
func lagPause(lag time.Duration) time.Duration { return min(lag/8, time.Hour) }

// lagLimits returns the offsets up to which the compaction_lag of t lets a pass compact, and remove tombstones. They also hold
// for the pass of an erasure, since a pass treats all keys alike.
func (l *leader) lagLimits(t *catalog.Topic) (through, horizon record.Offset) {
	cutoff := l.Guarded.Read().Cutoff(t.Config.CompactionLag)
	aged, err := l.firstAfter(t, cutoff)
	if err != nil {
		aged = 0
	}
	if t.Keys.PassedAt != 0 { // nothing is left to compact below the clean offset
		return max(aged, t.Keys.Clean), aged
	}
	return aged, aged
}

// firstAfter returns the first offset of t that was appended at or after cutoff. It fails instead of waiting for the bucket,
// which would delay flushes. The search starts a download, so a later one succeeds.
func (l *leader) firstAfter(t *catalog.Topic, cutoff time.Time) (record.Offset, error) {
	return l.Catalog.Records.OffsetAt(t.NoWait(), cutoff.UnixNano())
}

// waitsForLag reports whether t has a compaction_lag, and packed records above its clean offset. The lag then holds its
// compaction back, and packing more records would not help.
func (l *leader) waitsForLag(v *catalog.View, t *catalog.Topic) bool {
	if t.Config.CompactionLag == 0 {
		return false
	}
	end, err := l.Catalog.Records.OffsetFrom(*t, v.Packed)
	return err == nil && end > t.Keys.Clean
}

// publishLags stores the compaction_lag with which each topic of the current pass was planned, for IgnoresRaisedLag.
func (l *leader) publishLags() {
	lags := make(map[uint64]time.Duration)
	for _, t := range l.keys.pass.topics {
		lags[t.id] = t.lag
	}
	l.plannedLags.Store(&lags)
}

// IgnoresRaisedLag reports whether a swap of the current pass compacts a topic whose compaction_lag has risen since that was
// planned. Node.Propose asks while no change of a topic is in flight.
func (p *Packer) IgnoresRaisedLag(s *manifest.Swap) bool {
	var planned map[uint64]time.Duration
	if lags := p.plannedLags.Load(); lags != nil {
		planned = *lags
	}
	return slices.ContainsFunc(s.Compacted, func(c manifest.Compacted) bool {
		t, err := p.Catalog.FindID(c.Topic)
		return err == nil && t.Config.CompactionLag > planned[c.Topic]
	})
}
