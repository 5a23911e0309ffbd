package mirror

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// A survey describes all topics, cursors and queues. These lengthen the time between surveys, so that surveys take
// about a megabyte a second at most.
const (
	periodPerTopic        = 400 * time.Microsecond
	periodPerConsumerByte = time.Microsecond
	periodPerPageByte     = time.Microsecond / 4 // changed jobs may take four times as much
)

var (
	// ErrPromoted ends a mirror whose target was promoted.
	ErrPromoted = &RefusedError{"the target is promoted, and refuses every mirror from this source"}
	// errReplan ends a session whose stream does not have the right topics any more.
	errReplan = errors.New("the topics have changed")
)

// survey compares the clusters, and brings everything but the records up to date in the target. While
// neither cluster changes, it costs one small call to each.
func (s *session) survey(ctx context.Context) error {
	target, err := s.target.probe(ctx)
	if err != nil {
		return err
	}
	if s.hasLink && stateOf(linkTo(target, s.source.id)) != entry.Follow { // first, since the source may be gone
		return ErrPromoted
	}
	source, err := s.source.probe(ctx)
	if err != nil {
		return err
	}
	if s.isSettled && source.GetVersion() == s.current.source.GetVersion() && target.GetVersion() == s.current.target.GetVersion() {
		s.publish(*s.last.Load())
		return nil
	}
	s.isSettled = false
	link, err := s.attach(ctx, source, target)
	if err != nil {
		return err
	}
	detail := s.queueDetail()
	c, err := s.compareWith(ctx, link, detail)
	switch {
	case err != nil:
		return err
	case stateOf(c.link) == entry.Promote:
		return ErrPromoted
	}
	s.stopOversized(c)
	c.hasChanges = detail == nodev1.QueueDetail_QUEUE_DETAIL_PAGES
	// Store the stops first. Once the source drops the record that differs, no comparison can find the loss again.
	stopRefusal, err := s.storeStops(ctx, c)
	if err != nil {
		return err
	}
	if err := s.removeVoidStops(ctx, c); err != nil {
		return err
	}
	if err := s.bind(ctx, c); err != nil {
		return err
	}
	holdPartitions(c.pairs) // after the bindings, since a waiting copy still needs its source's settings
	s.current = c
	if err := s.followFloors(ctx); err != nil {
		return err
	}
	if err := s.copyConsumers(ctx); err != nil {
		return err
	}
	if !c.hasChanges && s.awaited == nil {
		return s.survey(ctx) // for the next snapshot
	}
	s.hasCaughtUp = s.hasConsumers
	status := c.status()
	if s.refusal != "" {
		status.Problems = append(status.Problems, "the target refuses a cursor or a queue: "+s.refusal)
	}
	if stopRefusal != "" {
		status.Problems = append(status.Problems, "the target refuses the cursor that keeps a foreign topic stopped: "+stopRefusal)
	}
	// A settled session skips its surveys until a cluster changes, so any work that is left would never be done.
	hasAll := status.LagRecords == 0 && s.awaited == nil && s.hasConsumers
	s.isSettled = hasAll && len(status.Problems) == 0
	s.publish(status)
	return nil
}

// queueDetail returns what a survey needs to know about the source's queues.
func (s *session) queueDetail() nodev1.QueueDetail {
	if s.awaited != nil {
		return nodev1.QueueDetail_QUEUE_DETAIL_HEADS
	}
	return nodev1.QueueDetail_QUEUE_DETAIL_PAGES
}

// attach returns the target's link to the source. If the link is missing or lacks patterns, attach creates or extends
// it and returns errReplan. A link keeps clients from writing, so attach refuses a target that has records of its own
// in those topics: the operator may have swapped source and target.
func (s *session) attach(ctx context.Context, source, target *nodev1.Description) (*nodev1.MirrorLink, error) {
	link := linkTo(target, s.source.id)
	back := linkTo(source, s.target.id)
	patterns := slices.Compact(slices.Sorted(slices.Values(slices.Concat(link.GetPatterns(), s.patterns))))
	switch {
	case s.source.id == s.target.id:
		return nil, refusedf("the source and the target are the same cluster, %s", s.source.id)
	case stateOf(link) == entry.Promote:
		return nil, ErrPromoted
	case stateOf(link) == entry.Follow && slices.Equal(patterns, link.GetPatterns()):
		s.hasLink = true
		return link, nil
	case stateOf(back) == entry.Follow:
		// If each cluster followed the other, both would refuse producers.
		return nil, refusedf("the source is itself a mirror of the target: promote it before you mirror back")
	case len(patterns) == 0 && back != nil:
		patterns = back.GetPatterns()
	case len(patterns) == 0:
		patterns = []string{"*"}
	}
	c, err := s.compare(ctx, &nodev1.MirrorLink{Peer: s.source.id, Patterns: patterns})
	if err != nil {
		return nil, err
	}
	var foreign []string
	for _, p := range c.pairs {
		if p.state == Foreign {
			foreign = append(foreign, p.problem)
		}
	}
	if foreign != nil {
		return nil, refusedf("the mirror has not started, and has changed nothing:\n%s", strings.Join(truncateProblems(foreign), "\n"))
	}
	if err := s.target.require(ctx, entry.MirrorChange{Op: entry.Follow, Peer: s.source.id, Patterns: patterns, NextID: c.source.GetNextTopicId()}); err != nil {
		return nil, err
	}
	return nil, errReplan
}

// bindings returns the changes that session.bind commits. A topic may have a stop from before a promotion, which does
// not apply to its next origin. The change that makes the topic a copy also removes that stop, so that no survey sees
// the new copy with the old stop.
func (c *comparison) bindings() (changes []entry.MirrorChange) {
	var last *entry.MirrorChange
	for _, p := range c.pairs {
		if !c.isBindingNeeded(p) {
			continue
		}
		if last == nil || len(last.Bindings)+len(last.Consumers) >= maxChangeItems {
			peer := c.link.GetPeer()
			changes = append(changes, entry.MirrorChange{Op: entry.Bind, Peer: peer, Version: linkTo(c.target, peer).GetVersion()})
			last = &changes[len(changes)-1]
		}
		b := p.binding()
		// The queues come after the records. Meanwhile the target's limits would delete their jobs.
		b.AwaitsQueues = len(p.source.GetQueues()) > 0 && len(p.target.GetQueues()) == 0
		last.Bindings = append(last.Bindings, b)
		if p.state == New && storedStop(p.target) > 0 {
			last.Consumers = append(last.Consumers, entry.CopiedConsumer{
				SourceID: p.source.GetId(), Remove: true, Progress: entry.Progress{Consumer: stopOf(p.target)},
			})
		}
	}
	return changes
}

// bind turns the new topics of c into copies, and stores the source's next offsets in the target.
// Afterwards no pair is New.
func (s *session) bind(ctx context.Context, c *comparison) error {
	fresh := map[string]*pair{}
	for _, p := range c.pairs {
		if p.state == New {
			fresh[p.name] = p
		}
		if p.clean() != p.target.GetOrigin().GetClean() && p.problem == "" {
			s.awaited = nil // it may precede the dones in a topic's last hole, whose index is unknown
		}
	}
	var refusal string
	for _, change := range c.bindings() {
		why, err := s.target.change(ctx, change)
		if err != nil {
			return err
		}
		refusal = cmp.Or(refusal, why)
	}
	if len(fresh) == 0 {
		return nil
	}
	// A change reports only one refusal for all its topics, so ask which copies exist.
	target, err := s.target.describe(ctx, &nodev1.DescribeRequest{Patterns: c.link.GetPatterns()})
	if err != nil {
		return err
	}
	for _, t := range target.GetTopics() {
		o := t.GetOrigin()
		followsSource := !o.GetPromoted() && o.GetClusterId() == s.source.id
		if p := fresh[t.GetName()]; p != nil && followsSource && o.GetTopicId() == p.source.GetId() {
			p.target = t
			p.state = Copying
			p.next = t.GetNext()
			p.checkGap()
			if t.GetLowest() > 0 {
				s.log.Info("the copy of a topic does not begin at offset 0", "topic", p.name, "offset", t.GetLowest())
			}
			delete(fresh, p.name)
		}
	}
	for _, p := range fresh {
		if refusal == "" { // an operator has deleted the new copy meanwhile
			return errReplan
		}
		p.stop(Refused, "the target refuses to make a copy: %s", refusal)
	}
	return nil
}
