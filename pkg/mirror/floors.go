package mirror

import (
	"context"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file moves copies past the records that the source has deleted. DESIGN.md has the reasons.

// oldestOf returns the offset below which a topic has no records, not even pinned ones.
func oldestOf(t *nodev1.MirrorTopic) uint64 {
	if t.FirstPin != nil {
		return t.GetFirstPin()
	}
	return t.GetLowest()
}

// isFirstCopy reports whether the copy is empty, or still lacks records that the source had when it began.
func (p *pair) isFirstCopy() bool {
	return !p.target.GetWritten() || p.next < p.target.GetOrigin().GetFirstEnd()
}

func (p *pair) gapRule() nodev1.GapRule {
	switch {
	case p.target.GetFilling():
		return nodev1.GapRule_GAP_RULE_HOLES
	case p.isFirstCopy():
		return nodev1.GapRule_GAP_RULE_START_LATER
	}
	return nodev1.GapRule_GAP_RULE_UNSPECIFIED
}

// skipping returns the binding with which a copy skips its gap. If the source has pinned records, it begins a fill.
func (p *pair) skipping() entry.Binding {
	b := p.binding()
	b.First = record.Offset(oldestOf(p.source))
	if p.source.FirstPin != nil {
		b.Lowest = record.Offset(p.source.GetLowest())
	}
	return b
}

func (m *Mirror) skip(ctx context.Context, bindings []entry.Binding) error {
	for chunk := range slices.Chunk(bindings, maxChangeItems) {
		if err := m.target.require(ctx, entry.MirrorChange{Op: entry.SkipGap, Peer: m.source.id, Bindings: chunk}); err != nil {
			return err
		}
	}
	return nil
}

// followFloors skips the gaps of first copies, and updates their pairs.
func (s *session) followFloors(ctx context.Context) error {
	var bindings []entry.Binding
	for _, p := range s.current.pairs {
		if !p.mustSkip || !p.isFlowing() {
			continue
		}
		b := p.skipping()
		if first := uint64(b.First); first > p.next {
			s.warnOfSkip(p.name, p.next, first)
			p.next = first
			p.target.Written = false
		}
		bindings = append(bindings, b)
		p.target.Filling = b.Lowest != 0
	}
	return s.skip(ctx, bindings)
}

// appendLateStart appends the binding that moves a first copy to b, if the stream begins its topic later than requested.
func (s *session) appendLateStart(bindings []entry.Binding, b *nodev1.MirrorBatch) []entry.Binding {
	asked := s.read.GetOffsets()[b.GetTopicId()]
	if b.GetFirstOffset() <= asked {
		return bindings
	}
	p := s.current.find(b.GetTopic())
	isStreamed := p != nil && p.isFlowing() && p.source.GetId() == b.GetTopicId()
	if !isStreamed || !p.isFirstCopy() || b.GetFirstOffset() == p.passGap(asked) { // the target refuses a gap
		return bindings
	}
	s.warnOfSkip(p.name, asked, b.GetFirstOffset())
	late := p.binding()
	late.First = record.Offset(b.GetFirstOffset())
	late.Keys = entry.SourceKeys{} // the stream keeps its clean offset
	return append(bindings, late)
}

// warnOfSkip logs only once for each topic and session, since a floor may rise every second.
func (s *session) warnOfSkip(topic string, from, to uint64) {
	if !s.warned[topic] {
		put(&s.warned, topic, true)
		s.log.Warn("the source has dropped records before their first copy, so the copy begins later", "topic", topic, "from", from, "offset", to)
	}
}

// floorsOf returns the floors in a whole snapshot that the target needs and lacks. A source that is filling lacks jobs itself.
func (c *comparison) floorsOf(snapshot *comparison) (floors []entry.Binding) {
	for _, p := range snapshot.pairs {
		t := p.source
		hasQueuesCopied := p.isFlowing() && c.isFlowing(t) && !c.lacksLetters(p.name)
		if !hasQueuesCopied || t.GetFilling() {
			// With a higher floor, the target could delete jobs that its queues do not know yet (R6).
			continue
		}
		if p.target.GetFilling() || apiconf.FromNode(t).KeepUnfinished && t.GetLowest() != p.target.GetOrigin().GetLowest() {
			floors = append(floors, entry.Binding{Name: p.name, SourceID: t.GetId(), TargetID: p.target.GetId(), Lowest: record.Offset(t.GetLowest())})
		}
	}
	return floors
}
