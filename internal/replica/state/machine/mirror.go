package machine

import (
	"cmp"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/wire/record"
)

// Link is this cluster's side of a mirror to or from another cluster. A link is never removed, since it also fences
// old mirrors.
type Link struct {
	Peer     string // uuid
	State    entry.MirrorOp
	Patterns entry.Patterns
	NextID   uint64 // the peer's topics with this id or a higher one were created while this cluster followed it
	Version  uint64 // the version of the newest cursors and queues that were copied

	// Format 2 lacks these two.
	Reached uint64 // the index in the peer's log of the newest done that was copied
	IsExact bool   // the consumers have the done of every copied output, except queues with MayRepeat

	// IsRestore marks the link to the private node of a logd topic restore, from format 5 on. Its only pattern is the topic's name.
	IsRestore bool

	peerID [16]byte // Peer in binary form
}

// Origin names the topic that a topic copies. It is zero for a topic that never was a copy.
type Origin struct {
	ID       uint64             // the id of the topic in the peer
	Seen     record.Offset      // the highest next offset that a mirror has reported for the source topic
	Until    record.Offset      // if Promoted: the records from here on are this cluster's own
	Config   record.TopicConfig // the source topic's last known configuration
	Link     uint32             // index in Links
	Promoted bool

	// Format 2 lacks the following.
	FirstEnd record.Offset // the value of Seen when the copy was last empty or filling
	Lowest   record.Offset // see entry.Settle
	Clean    record.Offset // the source's clean offset when the copy was last empty (K2)
	Through  record.Offset // below it, the copy may lack records whose replacements have yet to come

	// AwaitsQueues says that the source has queues, which have yet to be copied. It needs format 6.
	AwaitsQueues bool
}

// IsCopy reports whether a mirror owns the topic with its cursors and queues.
func (t *Topic) IsCopy() bool { return t.Origin.ID != 0 && !t.Origin.Promoted }

// isCopyOf reports whether t, which may be nil, is a copy of the topic that has the given id in the link's peer.
func (t *Topic) isCopyOf(link int, id uint64) bool {
	return t != nil && t.IsCopy() && int(t.Origin.Link) == link && t.Origin.ID == id
}

// Links returns the links to other clusters, oldest first. They are immutable.
func (m *Machine) Links() []Link {
	if m.topics == nil {
		return nil
	}
	return m.topics.links
}

// checkWritable returns Sealed, Restoring or Mirrored if a link keeps clients from writing the topic, else Accepted.
func (s *topics) checkWritable(name string) Verdict {
	v := Accepted
	for i := range s.links {
		switch l := &s.links[i]; {
		case l.State == entry.Seal && l.Patterns.Match(name):
			return Sealed
		case l.State != entry.Follow || !l.Patterns.Match(name):
		case l.IsRestore:
			v = Restoring
		case v == Accepted:
			v = Mirrored
		}
	}
	return v
}

// linkTo returns the link to a peer and its index, or a link without state and the next free index.
func (s *topics) linkTo(peer [16]byte) (Link, int) {
	for i := range s.links {
		if s.links[i].peerID == peer {
			return s.links[i], i
		}
	}
	return Link{peerID: peer}, len(s.links)
}

// setLink replaces or adds a link, in a new slice because the catalog shares the old one.
func (s *topics) setLink(i int, l Link) {
	s.links = slices.Concat(s.links[:i], []Link{l}, s.links[min(i+1, len(s.links)):])
}

// decideCopy returns the verdict on a copied batch in the entry at index, and carries it out. All records of a copy
// come from the same source topic, so a batch that lies entirely below the copy's next offset is a duplicate.
func (m *Machine) decideCopy(b *entry.Batch, index uint64, result *Result) Outcome {
	s := m.topics
	p := &b.Parts[0]
	l, link := s.linkTo(b.Producer)
	o := PartOutcome{Offset: p.Expected}
	isBelowFloor := b.IsHole() && b.SourceIndex() == 0
	isCompacted := b.IsHole() && b.SourceIndex() != 0 && p.CopiedFrom == nil
	switch t := s.byName(p.Topic); {
	case l.State != entry.Follow:
		// A mirror that still runs after a promotion would put its records among this cluster's own.
		o.Verdict = NotFollowing
	case !t.isCopyOf(link, b.SourceID()):
		o.Verdict = NotFound
	case p.Expected < t.Next && t.Next-p.Expected >= record.Offset(p.Count):
		o.Verdict = Duplicate
	case m.isCopyCut:
		// The refused batch would later arrive behind this newer one, and the target would have no prefix of its source.
		o.Verdict = Conflict
		o.Offset = t.Next
	case p.Expected != t.Next, isBelowFloor && !t.Pins.IsFilling, !t.HasKeys() && (isCompacted || record.TombstoneEnd(p.Records) > 0):
		// A copy must have the source's offsets. It takes holes and tombstones only where its readers expect them.
		o.Verdict = Conflict
		o.Offset = t.Next
	case s.checkWritable(t.Name) == Sealed:
		o.Verdict = Sealed
	default:
		if isBelowFloor && !t.CanSkip(p.Count) { // the source's floor has risen during the fill
			m.beginFill(s.byID.Edit(t.ID), entry.Boundary{}, t.Next+record.Offset(p.Count))
		}
		m.copyTransaction(link, t.ID, b, result)
		m.accept(t, b, 0, index, result)
		s.noteCopyOrder(b)
		m.copyDone(link, b, result)
		s.copyTick(b, result)
		m.copyGap(s.byID.Get(t.ID))
	}
	if o.Verdict != Accepted && o.Verdict != Duplicate && s.Format >= entry.Format6 {
		m.isCopyCut = true
	}
	return result.wholeOutcome(b, o.Verdict, o)
}

// changeMirror carries out a change of a mirror. It judges each binding and consumer by itself, and returns
// the first refusal.
func (m *Machine) changeMirror(c *entry.MirrorChange, result *Result) (v Verdict) {
	s := m.topics
	l, link := s.linkTo(entry.PackUUID(c.Peer))
	switch {
	case c.Peer == m.Cluster:
		return Conflict
	case c.Restore.IsSet:
		return m.changeRestore(l, link, c, result)
	case c.Op < entry.Bind && l.IsRestore:
		// logd mirror promote -force would hand half a topic to the clients.
		return Restoring
	case c.Op < entry.Bind:
		return m.changeLink(l, link, c, result)
	case l.State != entry.Follow:
		return NotFollowing
	case c.Op >= entry.Sync:
		return m.syncConsumers(l, link, c, result)
	}
	for i := range c.Bindings {
		verdict := m.bind(link, &c.Bindings[i], c.Op == entry.SkipGap)
		v = cmp.Or(v, verdict)
	}
	if len(c.Consumers) == 0 || c.Version < l.Version { // a slower mirror must not move the consumers back
		return v
	}
	l.Version = c.Version
	l.IsExact = false
	s.setLink(link, l)
	s.Changes++
	for i := range c.Consumers {
		verdict := m.copyConsumer(link, &c.Consumers[i], result)
		v = cmp.Or(v, verdict)
	}
	return v
}

// changeLink returns the verdict on a change of a link's state, and carries it out. It takes the link's current value
// and its index in s.links.
func (m *Machine) changeLink(old Link, link int, c *entry.MirrorChange, result *Result) Verdict {
	s := m.topics
	l := old
	l.Peer, l.State = c.Peer, c.Op
	l.IsRestore = c.Restore.IsSet
	l.Patterns = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.Patterns, c.Patterns))))
	addedBytes := l.size() - old.size()
	switch {
	case l.State == old.State && addedBytes == 0:
		return Accepted
	case c.Op == entry.Follow && old.State == entry.Promote, c.Op == entry.Promote && old.State != entry.Follow:
		// A mirror that restarts after a promotion would otherwise lock the clients out again.
		return NotFollowing
	case c.Op == entry.Seal && old.State == entry.Follow:
		return Mirrored
	case c.Op == entry.Unseal && old.State != entry.Seal, c.Op == entry.Promote && !slices.Equal(c.Patterns, old.Patterns):
		return Conflict
	case len(l.Patterns) > entry.MaxPatterns || !s.canGrowLinks(addedBytes):
		return StateFull
	case c.Op == entry.Follow && old.State != entry.Follow:
		l.NextID = c.NextID
		l.Version = 0
		l.Reached = 0
		l.IsExact = false
	case c.Op == entry.Follow: // the added topics catch up separately
		l.IsExact = false
	case c.Op == entry.Promote:
		for _, t := range slices.Collect(s.byID.All) {
			if t.isCopyOf(link, t.Origin.ID) {
				t = s.byID.Edit(t.ID)
				t.Origin.Promoted = true
				s.awaitQueues(t, false)
				// The source may have committed the open records, which this cluster aborts. So a failback must compare them.
				t.Origin.Until = t.ReadEnd()
				t.AppendOnlyFrom = min(t.AppendOnlyFrom, t.Next) // this cluster names the writers of its own records
				m.endFill(t)
				s.promoteKeys(t, result)
				m.promoteNulls(t)
				m.succeed(t, c, result)
			}
		}
		if l.IsRestore && s.Format >= entry.Format6 {
			m.renewRestoredGroups(l.Patterns[0], result)
		}
		if !l.IsRestore && c.JumpTo != 0 {
			s.noteLostTopics(c.JumpTo, m.Applied)
		}
	}
	s.charge(0, usage{bytes: addedBytes})
	s.setLink(link, l)
	s.Changes++
	return Accepted
}

// bind returns the verdict on a binding, and carries it out.
func (m *Machine) bind(link int, b *entry.Binding, skip bool) Verdict {
	s := m.topics
	t := s.byName(b.Name)
	switch {
	case !s.links[link].Patterns.Match(b.Name), b.TargetID != 0 && (t == nil || t.ID != b.TargetID):
		return NotFound
	case t != nil && !t.Keys.Nulls.CanKeep(b.Tombstones.KeptNullsEnd):
		// The copy would delete keys that its source keeps.
		return Conflict
	case t.isCopyOf(link, b.SourceID):
	case isPartition(b.Name) && !s.takesPartition(link, b.Name):
		return NotFound
	case t == nil:
	case s.links[link].IsRestore && t.PositionAfter > 0:
		// An abort deletes the copies, and must lose no record that a client has written.
		return Conflict
	case t.Config.PartitionCount() > b.Config.PartitionCount() && !isPartition(b.Name):
		// After a promotion, producers would send a key to another partition.
		return Conflict
	case t.IsCopy(), t.Next > b.First, t.PositionAfter > 0 && (b.TargetID == 0 || t.Next != b.First):
		// The topic has another history. Binding it would drop its records, or give their offsets to other ones.
		return Conflict
	case s.checkSpace(usage{bytes: originSize - t.Origin.size()}, 0) != Accepted:
		return StateFull
	}
	// A copy that cannot grow still takes the rest. With outdated settings, it could delete what its source keeps.
	isBound := t.isCopyOf(link, b.SourceID)
	growth := m.ensureBoundRows(b)
	if growth != Accepted && !isBound {
		return growth
	}
	t = s.byID.Edit(s.ids[b.Name])
	if t.IsCopy() && skip {
		m.startAt(t, b.First)
	}
	if !t.IsCopy() {
		s.charge(0, usage{bytes: originSize - t.Origin.size()})
		t.Origin = Origin{Link: uint32(link), ID: b.SourceID, Config: t.Config} // so a new copy gets the source's configuration
		m.startAt(t, b.First)
	}
	if skip && b.Lowest != 0 {
		if v := m.beginFill(t, b.Floor, b.Lowest); v != Accepted {
			return v
		}
	}
	m.awaitGaps(t, b)
	if !skip {
		s.awaitQueues(t, b.AwaitsQueues)
	}
	t.Origin.Seen = max(t.Origin.Seen, b.Seen)
	if s.Format >= entry.FormatTables && (t.PositionAfter == 0 || t.Pins.IsFilling) {
		t.Origin.FirstEnd = t.Origin.Seen
	}
	m.keepNulls(t, b.Tombstones.KeptNullsEnd) // first, since the source's settings may make tombstones
	m.inheritConfig(t, b)
	if t.HasKeys() {
		old := t.Keys.Compaction
		t.inheritKeys(b.Keys)
		m.noteExpiry(&t.Keys, old)
		m.inheritTombstones(t, b.Tombstones)
	}
	if s.Format >= entry.Format5 {
		t.inheritDoubts(b.Keys)
	}
	if skip {
		return Accepted // the skip has happened, and the next binding reports the growth
	}
	return growth
}

// takesPartition reports whether the named partition can become a copy. Only the binding of partition 0 creates the others:
// the topic might be the old copy of one that the source has recreated.
func (s *topics) takesPartition(link int, name string) bool {
	first := s.byName(record.BaseTopic(name))
	isCopy := first != nil && first.isCopyOf(link, first.Origin.ID)
	return isCopy && (s.byName(name) != nil || strings.HasSuffix(name, record.DeadSuffix))
}

// ensureBoundRows creates the rows that a binding needs.
func (m *Machine) ensureBoundRows(b *entry.Binding) Verdict {
	s := m.topics
	switch isMissing := s.byName(b.Name) == nil; {
	case isPartition(b.Name) && isMissing:
		return m.ensureLetterRow(b.Name, usage{}, 0, 0)
	case isPartition(b.Name):
	case b.Config.IsPartitioned():
		return m.ensurePartitions(b.Name, b.Config.PartitionCount(), 0, 0)
	case isMissing:
		if v := m.admit(topicUsage(b.Name).plus(usage{bytes: originSize}), 0, 0); v != Accepted {
			return v
		}
		s.create(b.Name, 0, 0)
	}
	return Accepted
}

// inheritConfig gives a copy the settings that its source has changed. One that was set here stays until then.
// All partitions have the same settings, so only the binding of partition 0 changes them.
func (m *Machine) inheritConfig(t *Topic, b *entry.Binding) {
	from := b.AppendOnlyFrom
	if t.Config.AppendOnly && t.PositionAfter > 0 {
		// A slower mirror's binding must not vouch for records from a time without the property.
		from = max(from, t.AppendOnlyFrom)
	}
	source := m.topics.withKafkaCompression(b.Config, b.KafkaSettings)
	if changed := t.Origin.Config.Diff(source); changed != 0 {
		t.Origin.Config = source
		if !isPartition(t.Name) {
			// Only ensureBoundRows raises the count, and a slower mirror must not lower it.
			config := t.Config.With(source, changed&^record.SetsPartitions)
			for _, row := range m.topics.rowsOf(t.Name) {
				m.setConfig(m.topics.byID.Edit(row.ID), config)
			}
		}
		m.topics.Changes++
	}
	original := kafkaconf.Topic{Config: source, Pairs: b.KafkaSettings}
	if settings := original.ForCopy(t.Config, m.topics.Format, m.topics.links[t.Origin.Link].IsRestore); settings != t.KafkaSettings {
		t.KafkaSettings = settings
		m.topics.touchRows(t.Name)
		m.topics.Changes++
	}
	m.topics.noteDeletedQueues(t.Name, b.DeletedQueues.All()...)
	if raises := t.AgeRaises.Following(b.AgeRaises); raises != t.AgeRaises {
		t.AgeRaises = raises
		m.topics.Changes++
	}
	if t.Config.AppendOnly && t.AppendOnlyFrom != from {
		t.AppendOnlyFrom = from
		m.topics.Changes++
	}
}

// copyTick advances the schedule of the queue for which a copied batch is a periodic job. Otherwise a promotion before the
// next snapshot would append that job again.
func (s *topics) copyTick(b *entry.Batch, result *Result) {
	p := &b.Parts[0]
	if p.Count != 1 {
		return
	}
	rec, _, _ := record.Cut(p.Records)
	queue, tick, isTick := record.ParsePeriodicJob(rec)
	if !isTick || queue.Topic != p.Topic {
		return
	}
	if c := s.consumers.Get(queue); c != nil && c.Cron != "" {
		c = s.consumers.Edit(c.Consumer)
		c.LastTick = max(c.LastTick, record.DueAt(tick))
		c.noteTickJob(s.byName(p.Topic).Next - 1)
		result.touch(c)
	}
}

// inheritKeys notes the source's compaction. An empty copy gets only what that has left, so it is just as clean. It may lack
// tombstones only below that offset, since the mirror stops otherwise.
func (t *Topic) inheritKeys(source entry.SourceKeys) {
	o := &t.Origin
	k := &t.Keys
	if !t.HasRecords() && source.Clean > t.Next {
		o.Clean = source.Clean
		k.Clean = source.Clean
		k.PassedAt = 0
	}
	k.Horizon = min(max(k.Horizon, min(source.Horizon, o.Clean)), k.Clean)
	o.Through = max(o.Through, source.Through)
	k.doubtBefore(source.DoubtfulBefore)
}

// promoteKeys lowers the clean offsets that came from the source. They do not hold for this cluster's own records, nor for
// copied ones that it has yet to compact.
func (s *topics) promoteKeys(t *Topic, result *Result) {
	k := &t.Keys
	k.Clean = min(k.Clean, t.Next)
	k.Horizon = min(k.Horizon, t.Next)
	k.MinHorizon = min(k.MinHorizon, t.Next+1)
	k.Partition.DoubtfulBefore = min(k.Partition.DoubtfulBefore, t.Next)
	k.Partition.RevivedBefore = min(k.Partition.RevivedBefore, t.Next)
	k.Partition.copyIndex = 0 // the next source has other indexes
	for _, c := range slices.Collect(s.consumersOf(t.Name)) {
		if c.Clean > k.Clean {
			c = s.consumers.Edit(c.Consumer)
			c.Clean = k.Clean
			result.touch(c)
		}
	}
}

// startAt makes t drop its records and continue at the given offset, unless t has already reached that offset. The
// topic's next batch begins a new chain in the offset index.
func (m *Machine) startAt(t *Topic, first record.Offset) {
	if first <= t.Next {
		// Going back would use offsets twice, and a repeated entry would drop the records that came since.
		return
	}
	m.abortAllIn(t.ID)
	t = m.topics.byID.Edit(t.ID)
	hadRecords := t.HasRecords() || t.HasPins()
	was := t.FloorKey()
	t.noteSkip(m.Next)
	t.Next = first
	t.PositionAfter = 0
	t.Floor = m.Next
	t.Pins = Pins{}
	if t.Past != nil { // its gaps lie below the new start
		t.Past = &Past{Coming: t.Past.Coming.Within(first, record.MaxGapEnd), FormerIDs: t.Past.FormerIDs}
	}
	if t.HasKeys() {
		t.Keys.Floor = t.Floor
		t.Keys.Lowest = first
	}
	m.topics.reindex(t, was)
	m.topics.Changes++
	if hadRecords {
		m.raiseFloors()
	}
}

// startTopic returns the verdict on an administrator's start of a topic, and carries it out.
func (m *Machine) startTopic(c *entry.TopicChange) Verdict {
	s := m.topics
	t := s.byName(c.Name)
	switch v := s.checkWritable(c.Name); {
	case v != Accepted:
		return v
	case t == nil && isPartition(c.Name):
		// Only a row of dead letters can be missing from a topic. A promotion creates it for its queue.
		if len(s.queues.of(strings.TrimSuffix(c.Name, record.DeadSuffix))) == 0 {
			return NotFound
		}
		if v := m.ensureLetterRow(c.Name, usage{}, 0, c.Time); v != Accepted {
			return v
		}
		t = s.byName(c.Name)
	case t == nil:
		if v := m.admit(topicUsage(c.Name), 0, c.Time); v != Accepted {
			return v
		}
		t = s.create(c.Name, 0, c.Time)
		if c.First > 0 { // the operator's offset replaces a gap
			t.Next, t.Past = 0, nil
		}
	case t.HasRecords() || t.HasPins() || t.Next > c.First:
		return NotEmpty
	}
	m.startAt(t, c.First)
	return Accepted
}

// copyConsumer returns the verdict on a cursor or a queue of a copy, and replaces or removes it.
func (m *Machine) copyConsumer(link int, c *entry.CopiedConsumer, result *Result) Verdict {
	s := m.topics
	switch t := s.byName(c.Topic); {
	case !t.isCopyOf(link, c.SourceID):
		return NotFound
	case c.Next > t.Next:
		return NotDelivered
	}
	old := s.consumers.Get(c.Consumer)
	if old != nil {
		s.removeConsumers([]*Consumer{old}, result)
	}
	if c.Remove {
		return Accepted
	}
	v := m.createConsumer(&entry.ConsumerChange{Progress: c.Progress}, result)
	if v != Accepted && old != nil {
		// A refused update must not cost the copy the progress that it had.
		s.insertConsumer(old.clone()) // a snapshot may have its slices
	} else if v == Accepted {
		s.consumers.Edit(c.Consumer).Run = entry.Run{} // only the source knows it
	}
	return v
}
