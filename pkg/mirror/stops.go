package mirror

import (
	"context"
	"slices"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// stopCursor names the cursor by which the target remembers that the source has lost the record before it. The source
// shows such a loss only until it drops its own record at that offset, or reuses the topic's id.
//
// To the nodes it is an ordinary cursor. The mirror never copies it, and copyConsumers removes it from a copy that flows.
const stopCursor = "logd-mirror.foreign"

func stopOf(t *nodev1.MirrorTopic) record.Consumer {
	return record.Consumer{Topic: t.GetName(), Name: stopCursor}
}

// hasStop reports whether t has a stored stop for a copy that ends before next.
func hasStop(t *nodev1.MirrorTopic, next uint64) bool {
	if len(t.GetConsumers()) == 0 {
		return false
	}
	stop := (&entry.Progress{Consumer: stopOf(t), Next: record.Offset(next)}).Append(nil)
	return slices.ContainsFunc(t.GetConsumers(), func(c []byte) bool { return slices.Equal(c, stop) })
}

// storeStops sets the stopCursor of each copy whose records the source has lost. It returns why the target has refused one.
// The target ignores the change if another mirror has copied consumers meanwhile. The next survey then repeats it.
func (s *session) storeStops(ctx context.Context, c *comparison) (refusal string, _ error) {
	var stops []entry.CopiedConsumer
	for _, p := range c.pairs {
		if t := p.target; p.isLost && t.GetWritten() && !hasStop(t, t.GetNext()) {
			stops = append(stops, entry.CopiedConsumer{
				SourceID: t.GetOrigin().GetTopicId(), Progress: entry.Progress{Consumer: stopOf(t), Next: record.Offset(t.GetNext())},
			})
		}
	}
	// A higher version would make the target ignore the awaited consumers.
	refusal, err := s.setConsumers(ctx, linkTo(c.target, s.source.id).GetVersion(), stops)
	if err != nil || stops == nil {
		return "", err
	}
	return refusal, s.withdrawStops(ctx, c)
}

// withdrawStops removes the stops of c from copies that have replaced those of c. A change of consumers names only
// the origin, so the target cannot tell the two copies apart.
func (s *session) withdrawStops(ctx context.Context, c *comparison) error {
	target, err := s.target.describe(ctx, &nodev1.DescribeRequest{Patterns: c.link.GetPatterns()})
	if err != nil {
		return err
	}
	var stray []entry.CopiedConsumer
	for _, t := range target.GetTopics() {
		if p := c.find(t.GetName()); p != nil && p.isLost && p.target.GetId() != t.GetId() && hasStop(t, p.target.GetNext()) {
			stray = append(stray, entry.CopiedConsumer{
				SourceID: p.target.GetOrigin().GetTopicId(), Remove: true, Progress: entry.Progress{Consumer: stopOf(t)},
			})
		}
	}
	_, err = s.setConsumers(ctx, linkTo(target, s.source.id).GetVersion(), stray) // a refusal means that this copy has ended too
	return err
}
