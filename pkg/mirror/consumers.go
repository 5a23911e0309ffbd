package mirror

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// copyConsumers copies the cursors and queues in a description of the source to the target. It does so only once the
// target has the records of all topics in that description. So a copied cursor never passes an input record while the
// target lacks the output that its consumer wrote to another topic, unless that topic is stopped. Queues are not
// created or updated while their dead-letter topic is stopped.
func (s *session) copyConsumers(ctx context.Context) error {
	// The awaited consumers may have finished records that the source has lost.
	if s.awaited != nil && s.current.isBehind(s.awaited) {
		s.awaited = nil
	}
	if err := s.syncConsumers(ctx); err != nil {
		return err
	}
	return s.followErasures(ctx) // they come right after a snapshot (R11)
}

// changesOf returns the changes that give the flowing copies the consumers in due, apart from pages of jobs.
func (s *session) changesOf(due *comparison) (all []entry.CopiedConsumer, _ error) {
	for _, t := range due.source.GetTopics() {
		if !s.current.isFlowing(t) {
			continue
		}
		changes, err := consumerChanges(t, s.current.find(t.GetName()).target)
		if err != nil {
			return nil, err
		}
		if s.current.lacksLetters(t.GetName()) {
			// The copied queue would count jobs as dead whose letters the target lacks.
			changes = slices.DeleteFunc(changes, func(c entry.CopiedConsumer) bool { return c.Queue && !c.Remove })
		}
		all = append(all, changes...)
	}
	return all, nil
}

// lacksLetters reports whether the dead-letter topic of a topic is stopped.
func (c *comparison) lacksLetters(topic string) bool {
	dead := c.find(topic + record.DeadSuffix)
	return dead != nil && (dead.problem != "" || dead.state == Waiting)
}

// setConsumers sets or removes consumers in the target, and returns its first refusal.
func (s *session) setConsumers(ctx context.Context, version uint64, all []entry.CopiedConsumer) (refusal string, _ error) {
	for len(all) > 0 {
		n := 0
		for size := 0; n < min(len(all), maxChangeItems) && size < maxChangeBytes; n++ {
			size += len(all[n].Append(nil))
		}
		why, err := s.target.change(ctx, entry.MirrorChange{Op: entry.Bind, Peer: s.source.id, Version: version, Consumers: all[:n]})
		if err != nil {
			return "", err
		}
		refusal = cmp.Or(refusal, why)
		all = all[n:]
	}
	return refusal, nil
}

// isBehind reports whether the source has a lower version or a shorter topic than in an earlier comparison. That
// happens when its disks are restored from older copies.
func (c *comparison) isBehind(earlier *comparison) bool {
	isShorter := func(was *nodev1.MirrorTopic) bool {
		return c.isFlowing(was) && c.find(was.GetName()).source.GetNext() < was.GetNext()
	}
	return c.source.GetVersion() < earlier.source.GetVersion() || slices.ContainsFunc(earlier.source.GetTopics(), isShorter)
}

// isCopied reports whether the target has all records that description d lists for the flowing topics (see isFlowing).
func isCopied(d *nodev1.Description, flowing map[uint64]*pair) bool {
	for _, t := range d.GetTopics() {
		if p := flowing[t.GetId()]; p != nil && (p.next < t.GetNext() || p.lacksOutcomeOf(t)) {
			return false
		}
	}
	return true
}

// consumerChanges returns the changes that give a copy the consumers of its origin.
func consumerChanges(origin, copied *nodev1.MirrorTopic) (changes []entry.CopiedConsumer, _ error) {
	hasSameRows := slices.EqualFunc(origin.GetConsumers(), copied.GetConsumers(), bytes.Equal) &&
		maps.Equal(origin.GetCursorCleans(), copied.GetCursorCleans()) &&
		maps.EqualFunc(origin.GetCursorCommits(), copied.GetCursorCommits(), bytes.Equal)
	hasQueues := len(origin.GetQueues())+len(copied.GetQueues()) > 0
	if hasSameRows && !hasQueues && storedStop(copied) == 0 {
		return nil, nil
	}
	want, err := decodeConsumers(origin)
	if err != nil {
		return nil, err
	}
	// The source's stop concerns its own origin. In the target, it would stop a correct copy.
	delete(want, stopOf(origin))
	got, err := decodeConsumers(copied)
	for name := range got {
		if want[name] == nil {
			p := entry.Progress{Consumer: name}
			if name.Queue {
				p.QueueConfig = record.DefaultQueueConfig()
			}
			changes = append(changes, entry.CopiedConsumer{SourceID: origin.GetId(), Remove: true, Progress: p})
		}
	}
	for name, p := range want {
		if p.isOutline {
			continue // copying an outline would finish all open jobs but the first
		}
		old := got[name]
		isComparable := old != nil && !old.isOutline
		hasSameFields := isComparable && old.Clean == p.Clean && old.Committed == p.Committed
		if !hasSameFields || !bytes.Equal(old.Append(nil), p.Append(nil)) {
			changes = append(changes, entry.CopiedConsumer{SourceID: origin.GetId(), Progress: p.Progress})
		}
	}
	return changes, err
}

// skippingConsumer describes a consumer that would skip records after a promotion, because the copy has dropped
// them. It returns "" if there is none.
//
// Retention never runs in step in both clusters, and an abandoned consumer always stands at the oldest record. So a
// consumer that retention has already overtaken in the source is reported only if the copy lacks more than a tenth of
// the records.
func (p *pair) skippingConsumer() string {
	if !p.isFlowing() || p.dropped() == 0 && oldestOf(p.target) <= oldestOf(p.source) {
		return ""
	}
	lowest := record.Offset(p.source.GetLowest())
	begin := lowest + record.Offset(p.dropped())
	lacksMuch := p.dropped() > (p.source.GetNext()-p.source.GetLowest())/10
	isDropped := func(o entry.Open) bool {
		return uint64(o.Offset) >= oldestOf(p.source) && uint64(o.Offset) < oldestOf(p.target)
	}
	consumers, _ := decodeConsumers(p.source) // copyConsumers reports the error
	delete(consumers, stopOf(p.source))
	for _, name := range slices.SortedFunc(maps.Keys(consumers), record.Consumer.Compare) {
		c := consumers[name]
		isBeforeCopy := c.Next < begin && (c.Next >= lowest || lacksMuch)
		if isBeforeCopy || slices.ContainsFunc(c.Open, isDropped) {
			return fmt.Sprintf("%s has not finished the offsets below %d, which the target has dropped or left out: "+
				"let it catch up, and check that the target retains as much as the source; moving or deleting it leaves those records unprocessed", name, begin)
		}
	}
	return ""
}

// createDeadLetterTopics creates the topics that the queues of a promoted target lack for their dead letters.
// An operator may have deleted the copy of a dead-letter topic just before the source was lost.
func (m *Mirror) createDeadLetterTopics(ctx context.Context, c *comparison) error {
	exists := make(map[string]bool)
	for _, t := range c.target.GetTopics() {
		exists[t.GetName()] = true
	}
	for _, t := range c.target.GetTopics() {
		consumers, _ := decodeConsumers(t) // a queue that this version cannot read is left as it is
		dead := t.GetName() + record.DeadSuffix
		if exists[dead] || !slices.ContainsFunc(slices.Collect(maps.Keys(consumers)), func(c record.Consumer) bool { return c.Queue }) {
			continue
		}
		if base, partition, _ := record.SplitPartition(dead); apiconf.FromNode(t).Partitions > 1 {
			dead = record.PartitionName(base, partition)
		}
		if err := m.target.call(ctx, callTimeout, func(ctx context.Context, leader nodev1.MirrorClient) error {
			_, err := leader.StartTopic(ctx, &nodev1.StartTopicRequest{Topic: dead})
			return err
		}); err != nil {
			return fmt.Errorf("create topic %q for dead letters: %w", dead, err)
		}
	}
	return nil
}

// consumer is a described cursor or queue.
type consumer struct {
	entry.Progress
	isOutline bool // Open has only the first unfinished job, so Progress must not be copied
}

func decodeConsumers(t *nodev1.MirrorTopic) (map[record.Consumer]*consumer, error) {
	all := make(map[record.Consumer]*consumer, len(t.GetConsumers()))
	unreadable := func() error {
		return fmt.Errorf("topic %q has a cursor or a queue that this version cannot read", t.GetName())
	}
	for _, q := range t.GetQueues() {
		k, err := entry.DecodeCopiedConsumer(q.GetHead())
		if err != nil {
			return nil, unreadable()
		}
		if first := record.Offset(q.GetFirstUnfinished()); first < k.Next {
			k.Open = []entry.Open{{Offset: first}}
		}
		all[k.Consumer] = &consumer{k.Progress, true}
	}
	for _, encoded := range t.GetConsumers() {
		f := entry.Fields{Rest: encoded}
		p := f.Progress()
		if !f.IsDone() || p.Check() != nil {
			return nil, unreadable()
		}
		if !p.Queue {
			p.Clean = record.Offset(t.GetCursorCleans()[p.Name])
			var err error
			p.Committed, err = entry.DecodeCommitted(t.GetCursorCommits()[p.Name])
			if err != nil {
				return nil, unreadable()
			}
		}
		all[p.Consumer] = &consumer{Progress: p}
	}
	return all, nil
}
