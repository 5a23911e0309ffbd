// Package erase finds records and their copies, erases them, and waits until they have left the members' files. logd erase and
// the Go client share it. The search runs in the client, since it may take longer than any call or leader lasts.
//
// A copy is a dead letter or a redriven record. A letter names its original's offset, but a redriven record names nothing. So
// the search compares contents, which also finds a copy whose original retention has deleted.
//
// A key goes in rounds: a tombstone, the erasure of all that is found, and a search of what has arrived meanwhile. The
// tombstone comes first, so that reads by key never meet a placeholder. A redrive that lands behind it gets another one.
//
// A copy stays in the partition of its original, so each partition is searched and erased by itself.
package erase

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// maxRanges is the most ranges that a node accepts in one call.
const maxRanges = 10_000

// Selection names records by exactly one of Offsets, Key and All. With a bare name, Key and All cover every partition (KF10).
type Selection struct {
	Topic   string
	TopicID uint64 // 0: whichever topic has the name
	Offsets Offsets
	Key     []byte
	All     bool
	// Ends has, by record.RowName, the offset from which records stay. A mirror's target gets those of its source's Plan.
	Ends map[string]uint64

	sources map[string]sourceFindings // for a mirror's target, by the record.RowName of each partition
}

// sourceFindings is what a mirror's target learns from the search of a partition in its source.
type sourceFindings struct {
	// known is what the source has found by Key. The target's search misses a pinned record whose job it lacks.
	known Offsets
	// origin is that of the source's letters, or nil. The target has the same offsets, but not the order of the source's log.
	origin *letterOrigin
}

// partitionPlan is the part of a Plan for one partition, which its selection names.
type partitionPlan struct {
	cluster   *Cluster
	selection Selection
	source    sourceFindings
	topics    []*topic // the selected topic, its dead letters, their dead letters, and so on
	originals originals
	letters   letters
}

// topic is what a plan knows of one topic.
type topic struct {
	name     string
	info     *logv1.Topic // nil: it does not exist
	searched uint64       // the records below this offset
	cut      uint64       // Key and All select only copies from here on, so that a producer cannot keep the search going
	key      keyState
	found    Offsets
	pending  Offsets // found by a search, and not erased yet
}

func (c *Cluster) findInPartition(ctx context.Context, s Selection) (*partitionPlan, error) {
	p := &partitionPlan{cluster: c, selection: s, source: s.sources[rowOf(s.Topic)]}
	if err := p.refresh(ctx); err != nil {
		return nil, err
	}
	first := p.topics[0]
	hasOnlyLetters := (len(p.topics) > 1 || p.letters.hidden != nil) && s.Offsets == nil // they outlive their topic
	isMissing := first.info == nil && !hasOnlyLetters
	isRecreated := s.TopicID != 0 && s.TopicID != first.info.GetId()
	if isMissing || isRecreated {
		return nil, apierr.TopicNotFound{Topic: s.Topic, Why: topiclist.ExplainAbsence(ctx, c.topics(), s.Topic)}
	}
	for _, t := range p.topics {
		if s.All && t.info.GetAppendOnly() {
			// Its trim would be refused only after the topics before it were emptied.
			return nil, apierr.AppendOnly{Topic: t.name}
		}
		if s.All && t.info.GetProtected() {
			return nil, topiclist.ProtectedError(t.name, "erasing all its records")
		}
	}
	// An offset beyond the end is a mistake, except in a mirror's target, whose copy may have stopped earlier.
	next := first.info.GetNext()
	if n := len(s.Offsets); n > 0 && s.Offsets[n-1].Next > next && s.Ends == nil {
		return nil, apierr.OutOfRange{Offset: s.Offsets[n-1].Next - 1, Lowest: first.info.GetLowest(), Next: next}
	}
	p.selection.Offsets = s.Offsets.below(first.info.GetNext())
	if err := p.readOriginals(ctx); err != nil {
		return nil, err
	}
	if p.letters.hidden != nil && p.originals.hasRedriven { // only its contents lead to its letter, so a later erasure needs them
		return nil, fmt.Errorf("nothing was erased: %w", p.checkHidden())
	}
	p.letters.origin = p.findOrigin()
	for _, t := range p.topics {
		t.cut = t.info.GetNext()
	}
	first.pending = p.source.known.below(first.info.GetNext())
	return p, p.search(ctx, false)
}

// refresh learns where the topics end. It asks for a topic before its dead letters, so the letter of a redriven record is in
// the same search or an earlier one.
func (p *partitionPlan) refresh(ctx context.Context) error {
	info, err := p.cluster.describe(ctx, p.selection.Topic)
	if err != nil {
		return err
	}
	if err := p.noteTopic(0, p.selection.Topic, info); err != nil {
		return err
	}
	return p.refreshLetters(ctx)
}

// noteTopic updates or adds p.topics[level].
func (p *partitionPlan) noteTopic(level int, name string, info *logv1.Topic) error {
	if topiclist.IsSum(info) {
		// Its offsets are sums, which name no records.
		return fmt.Errorf("topic %s has got partitions during the erasure; retry", name)
	}
	if level == len(p.topics) {
		p.topics = append(p.topics, &topic{name: name})
	} else if info.GetId() != p.topics[level].info.GetId() {
		// The offsets found so far would name unrelated records of the new topic.
		return fmt.Errorf("topic %s was deleted or created during the erasure; retry", name)
	}
	if end, ok := p.selection.Ends[rowOf(name)]; ok && info != nil {
		// A mirror's target must keep the records that its source has kept.
		info.Next = min(info.GetNext(), end)
	}
	p.topics[level].info = info
	return nil
}

func (p *partitionPlan) run(ctx context.Context) error {
	if p.selection.All {
		if err := p.trimAll(ctx); err != nil {
			return err
		}
	}
	named := p.selection.Offsets
	hasWork := func(t *topic) bool { return len(t.pending) > 0 || p.hasStuckTombstone(t) }
	for len(named) > 0 || slices.ContainsFunc(p.topics, hasWork) {
		// A record goes only after those that it identifies: redriven records first, then letters, then the named ones.
		// In another order, the retry of an interrupted erasure could no longer recognise the copies.
		order := slices.Clone(p.topics)
		slices.Reverse(order[1:])
		for _, t := range order {
			// The tombstone comes first, or a read by key would return a placeholder.
			if err := p.deleteKey(ctx, t); err != nil {
				return err
			}
			if err := p.erase(ctx, t, t.pending); err != nil {
				return err
			}
			t.pending = nil
		}
		if err := p.erase(ctx, p.topics[0], named); err != nil {
			return err
		}
		named = nil
		// A worker or a redrive may have copied a record between the search and its erasure.
		if err := p.refresh(ctx); err != nil {
			return err
		}
		if err := p.search(ctx, true); err != nil {
			return err
		}
	}
	for _, t := range p.topics {
		if err := p.releaseTombstone(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

func (p *partitionPlan) erase(ctx context.Context, t *topic, offsets Offsets) error {
	for _, some := range slices.Backward(slices.Collect(slices.Chunk(offsets, maxRanges))) {
		// With the id, a recreated topic of this name refuses the call and keeps its records.
		req := &logv1.EraseRequest{Topic: t.name, TopicId: t.info.GetId(), Ranges: some.ToAPI()}
		if _, err := call(ctx, p.cluster, p.cluster.topics().Erase, req); err != nil {
			return fmt.Errorf("erase in topic %s: %w", t.name, err)
		}
	}
	return nil
}

// trimAll empties each topic before it looks where the dead letters end. Then it searches for letters that were sent back meanwhile.
func (p *partitionPlan) trimAll(ctx context.Context) error {
	// refresh may add topics, which a range loop would miss.
	for i := 0; i < len(p.topics); i++ {
		t := p.topics[i]
		t.selectAll()
		if t.searched == 0 {
			continue
		}
		_, err := call(ctx, p.cluster, p.cluster.topics().TrimTopic, &logv1.TrimTopicRequest{Topic: t.name, TopicId: t.info.GetId(), Before: t.searched})
		if err != nil {
			return err
		}
		// A trim leaves running jobs alone, so their records have to be erased too.
		if err := p.erase(ctx, t, Offsets{{0, t.searched}}); err != nil {
			return err
		}
		if err := p.refresh(ctx); err != nil {
			return err
		}
	}
	return p.search(ctx, true)
}

func (t *topic) selectAll() {
	t.found = Join(append(t.found, Range{t.info.GetLowest(), t.info.GetNext()}))
	t.searched = t.info.GetNext()
}

// Found is the records of one topic that a plan erases.
type Found struct {
	Topic   string
	Offsets Offsets
	// Tombstones are those of the selected key. Compaction removes them later.
	Tombstones Offsets
	// TombstoneAge is how long a tombstone holds the selected key. 0: the topic has none for it.
	TombstoneAge time.Duration
	// CompactionLag is how long compaction spares the tombstone, and the placeholders before it. TombstoneAge begins afterwards.
	CompactionLag time.Duration
	KeepsKeys     bool // the records are selected by offset, and their placeholders keep their keys
}

// found lists the topics with any records or tombstones.
func (p *partitionPlan) found() (list []Found) {
	for _, t := range p.topics {
		f := Found{Topic: t.name, Offsets: t.found, KeepsKeys: t.hasKeys() && len(p.selection.Offsets) > 0}
		if t.key.tombstoneEnd > 0 {
			f.Tombstones = Join(slices.Clone(t.key.tombstones))
			config := apiconf.FromTopic(t.info)
			f.TombstoneAge = config.EffectiveTombstoneAge()
			f.CompactionLag = config.CompactionLag
		}
		if len(t.found) > 0 || f.TombstoneAge > 0 {
			list = append(list, f)
		}
	}
	return list
}

// tellMirror adds what p has found to the selection for a mirror's target.
func (p *partitionPlan) tellMirror(s *Selection) {
	var findings sourceFindings
	if p.deadTopic() != nil {
		findings.origin = &p.letters.origin
	}
	if len(s.Key) > 0 {
		findings.known = p.topics[0].found
	}
	s.sources[rowOf(p.selection.Topic)] = findings
	for _, t := range p.topics {
		if t.info != nil {
			s.Ends[rowOf(t.name)] = t.searched
		}
	}
}
