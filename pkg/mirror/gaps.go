package mirror

import (
	"errors"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the offsets that a topic has left out after a restore or a failover. They are no records that a copy lacks.

// passGap returns the end of the source's gap that has an offset, or else the offset.
func (p *pair) passGap(offset uint64) uint64 {
	return uint64(record.GapsOf(p.source.GetGaps()).Pass(record.Offset(offset)))
}

// lagTo returns how many records the copy lacks below an offset. A final gap counts as one, since a promotion must wait for it.
func (p *pair) lagTo(end uint64) uint64 {
	return max(record.GapsOf(p.source.GetGaps()).Count(record.Offset(p.next), record.Offset(end)), min(end-p.next, 1))
}

// knowsGaps reports whether the survey has bound the gaps of the topics that a stream announces.
func (c *comparison) knowsGaps(resp *nodev1.ReadResponse) bool {
	return !slices.ContainsFunc(resp.GetTopics(), func(t *nodev1.MirrorTopic) bool {
		return t.GetGaps() != nil && !(c.isFlowing(t) && slices.Equal(t.GetGaps(), c.find(t.GetName()).source.GetGaps()))
	})
}

// mayBeBound reports whether the mirror, or a skip, may send the topic's binding to the target.
func (c *comparison) mayBeBound(p *pair) bool {
	return (p.state == New || p.state == Outdated || p.state == Gap || p.isFlowing()) && stateOf(c.link) != entry.Promote
}

// stopForGaps sends nothing to a target that cannot leave out the offsets that its source has.
func (c *comparison) stopForGaps(p *pair) {
	if p.source.GetGaps() != nil && c.target.GetFormat() < entry.Format6 && c.mayBeBound(p) {
		p.stop(Refused, "its gap from a restore or a failover needs format 6: run logd operator upgrade in the target")
	}
}

// LeaveNoGap makes a forced promotion continue each topic where its copy ends. That suits only a source that has taken no later record.
//
// This method is not part of the stable API.
func (m *Mirror) LeaveNoGap() { m.leavesNoGap = true }

// forcedJump returns the offset at which the topics of a target continue that may lack records.
func (m *Mirror) forcedJump(target *nodev1.Description) (record.Offset, error) {
	switch {
	case m.leavesNoGap:
		return 0, nil
	case target.GetFormat() < entry.Format6:
		return 0, errors.New("the target is not promoted: new records would reuse the offsets of lost ones, since gaps need format 6. " +
			"Run logd operator upgrade in the target, or accept that with -no-gap")
	}
	return record.JumpTarget(time.Now()), nil
}
