package packer

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// hasAgedTombstones reports whether the tombstones below the offset t.Keys.Aging have waited for tombstone_age since
// they took effect, so that a pass may remove them. outdated is the result of Config.Outdated.
func (p *Packer) hasAgedTombstones(t *catalog.Topic, outdated map[string]record.TopicConfig) bool {
	if _, isOutdated := outdated[t.Name]; isOutdated {
		return false // a topic block may have a longer tombstone_age
	}
	return t.Keys.Aging > 0 && t.Keys.AgingSince <= p.Guarded.Read().Cutoff(t.Config.EffectiveTombstoneAge()).UnixNano()
}

// maxHorizon returns the offset below which the current settings of t let its tombstones go.
func (p *Packer) maxHorizon(t *catalog.Topic, outdated map[string]record.TopicConfig) record.Offset {
	if p.hasAgedTombstones(t, outdated) {
		return max(t.Keys.Aging, t.Keys.Horizon)
	}
	return t.Keys.Horizon
}

// RemovesYoungTombstones reports whether a swap removes a tombstone that the current settings keep. tombstone_age may
// have been raised while the task ran. So Node.Propose calls this while no change of a topic is in flight, and refuses
// such a swap.
func (p *Packer) RemovesYoungTombstones(s *manifest.Swap) bool {
	outdated := p.Outdated()
	return slices.ContainsFunc(s.Compacted, func(c manifest.Compacted) bool {
		t, err := p.Catalog.FindID(c.Topic)
		if err != nil {
			return false // it is deleted, or this node restores its state and cannot propose
		}
		t.Keys = p.Catalog.KeysOf(t.ID)
		return c.Horizon > p.maxHorizon(&t, outdated)
	})
}

// updateTimer sets the timer of a topic's tombstones at the end of the pass. c has the new clean offset.
//
// A topic has one timer: the tombstones below Aging have waited since AgingSince. It restarts only when they are gone, or
// each pass would make them wait anew.
func (p *passTopic) updateTimer(c *manifest.Compaction, tombstoneEnd record.Offset, now int64) {
	leavesOnlyLast := p.keepsLast && p.horizon+1 == c.Aging
	if leavesOnlyLast && !p.isHiding {
		// The timer stays expired, so the last record goes as soon as another follows.
		c.AwaitsRecord = true
		return
	}
	if p.horizon < c.Aging && !leavesOnlyLast {
		return
	}
	c.Aging, c.AgingSince = 0, 0
	c.AwaitsRecord = false
	// A tombstone that had to stay, because it hides a record of another partition, also restarts the timer, so that a
	// later pass looks at it again.
	mayHaveTombstones := min(tombstoneEnd, c.Clean) > p.horizon || p.horizon < c.MinHorizon || p.isHiding
	// Below MinHorizon, the pass that the timer brings could remove nothing.
	if mayHaveTombstones && c.Clean >= c.MinHorizon {
		c.Aging, c.AgingSince = c.Clean, now
	}
}
