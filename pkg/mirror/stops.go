package mirror

import (
	"context"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// stopCursor is the name of a cursor, called a stop, that the mirror stores in a copy. A stop records that the source
// has lost the record just before the cursor's offset. The target must remember this, because a comparison reveals the
// loss only until the source drops its own record at that offset or reuses the topic's id.
//
// The nodes treat a stop as an ordinary cursor, so a second mirror can still append records that it has already read.
// The copy then ends after the stop, and the stop is called overtaken. The mirror never copies a stop.
const stopCursor = "logd-mirror.foreign"

func stopOf(t *nodev1.MirrorTopic) record.Consumer {
	return record.Consumer{Topic: t.GetName(), Name: stopCursor}
}

// storedStop returns the offset of the stopCursor of t, or 0 if t has none.
func storedStop(t *nodev1.MirrorTopic) uint64 {
	for _, encoded := range t.GetConsumers() {
		f := entry.Fields{Rest: encoded}
		if p := f.Progress(); f.IsDone() && p.Consumer == stopOf(t) {
			return uint64(p.Next)
		}
	}
	return 0
}

// stopRemoval returns the change that removes the stopCursor of the copy t.
func stopRemoval(t *nodev1.MirrorTopic) entry.CopiedConsumer {
	return entry.CopiedConsumer{SourceID: t.GetOrigin().GetTopicId(), Remove: true, Progress: entry.Progress{Consumer: stopOf(t)}}
}

// checkOvertakenStops asks both clusters about the record just before each overtaken stop (see stopCursor). It returns
// a comparison like c in which a stop is void if the two records match. If only the source fails, it returns the error
// together with a comparison that describes only the target.
func (m *Mirror) checkOvertakenStops(ctx context.Context, c *comparison) (*comparison, error) {
	req := &nodev1.DescribeRequest{Patterns: c.link.GetPatterns(), Dated: map[string]uint64{}}
	for _, p := range c.pairs {
		stop := storedStop(p.target)
		if c.isMirroredBack(p) {
			stop = storedStop(p.source)
		}
		isOvertaken := stop > 0 && stop < p.target.GetNext()
		if isOvertaken && p.problem != "" && p.hasSameAppendTime() {
			req.Dated[p.name] = stop - 1
		}
	}
	if len(req.GetDated()) == 0 {
		return c, nil
	}
	target, err := m.target.describe(ctx, req)
	if err != nil {
		return nil, err
	}
	source, err := m.source.describe(ctx, req)
	if err != nil {
		return compare(nil, c.target, c.link, nil), err
	}
	matched := map[string]uint64{}
	for _, p := range compare(source, target, c.link, nil).pairs {
		if offset, ok := req.GetDated()[p.name]; ok && p.hasSameAppendTime() {
			matched[p.name] = offset + 1
		}
	}
	return compare(c.source, c.target, c.link, matched), nil
}

// removeVoidStops removes the stopCursor of each topic that the mirror continues to copy. This cannot wait for
// copyConsumers: while the copy catches up, retention may drop the records that prove the stop void.
func (s *session) removeVoidStops(ctx context.Context, c *comparison) error {
	var void []entry.CopiedConsumer
	for _, p := range c.pairs {
		if p.isFlowing() && storedStop(p.target) > 0 {
			void = append(void, stopRemoval(p.target))
		}
	}
	_, err := s.setConsumers(ctx, linkTo(c.target, s.source.id).GetVersion(), void) // a refusal means that the copy has ended
	return err
}

// storeStops sets the stopCursor of each copy whose records the source has lost. It returns why the target has refused
// one. An overtaken stop stays where it is, since the records after it may be the source's. The target ignores the
// change if another mirror has copied consumers meanwhile. The next survey then retries it.
func (s *session) storeStops(ctx context.Context, c *comparison) (refusal string, _ error) {
	var stops []entry.CopiedConsumer
	for _, p := range c.pairs {
		if t := p.target; p.isLost && t.GetWritten() && storedStop(t) == 0 {
			stops = append(stops, entry.CopiedConsumer{
				SourceID: t.GetOrigin().GetTopicId(), Progress: entry.Progress{Consumer: stopOf(t), Next: record.Offset(t.GetNext())},
			})
		}
	}
	// Keep the target's version. A higher one would make the target ignore the consumers of s.awaited.
	refusal, err := s.setConsumers(ctx, linkTo(c.target, s.source.id).GetVersion(), stops)
	if err != nil || stops == nil {
		return "", err
	}
	return refusal, s.withdrawStops(ctx, c)
}

// withdrawStops removes the stops that storeStops has set on the wrong copy, because the copy described in c was
// replaced meanwhile. A change of consumers names only the origin, so the target cannot tell the two copies apart.
// withdrawStops retries until the stops are gone, since the target ignores a removal if another mirror has copied
// consumers meanwhile.
func (s *session) withdrawStops(ctx context.Context, c *comparison) error {
	for {
		target, err := s.target.describe(ctx, &nodev1.DescribeRequest{Patterns: c.link.GetPatterns()})
		if err != nil {
			return err
		}
		var stray []entry.CopiedConsumer
		for _, t := range target.GetTopics() {
			p := c.find(t.GetName())
			isReplaced := p != nil && p.isLost && p.target.GetId() != t.GetId()
			if isReplaced && storedStop(t) > 0 && storedStop(t) == p.target.GetNext() {
				stray = append(stray, stopRemoval(p.target))
			}
		}
		refusal, err := s.setConsumers(ctx, linkTo(target, s.source.id).GetVersion(), stray)
		if err != nil || stray == nil || refusal != "" { // a refusal means that this copy has ended too
			return err
		}
	}
}
