package mirror

import (
	"slices"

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

// LeaveNoGap makes a forced promotion continue each topic where its copy ends. That suits only a source that has taken no later record.
//
// This method is not part of the stable API.
func (m *Mirror) LeaveNoGap() { m.leavesNoGap = true }
