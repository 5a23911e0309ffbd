package machine

import (
	"iter"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/requestid"
	"github.com/logd-io/logd/internal/replica/state/table"
	"github.com/logd-io/logd/internal/wire/record"
)

// These constants decide verdicts, so they are part of the format: nodes that differ in them diverge.
const (
	// A write cannot recreate a topic within recreateDelay of its deletion. This applies to the last maxDeleted
	// deleted names.
	recreateDelay = time.Hour
	maxDeleted    = 512
)

// Topic is the state of one topic.
type Topic struct {
	ID            uint64 // never reused
	Name          string
	Next          record.Offset   // the offset of its next record
	PositionAfter record.Position // the position after its newest record; 0: it had none since it was created or started
	Floor         record.Position // the topic's records below this position count as deleted
	Bytes         uint64          // the total size of all records that it ever got
	LastWrite     int64           // timestamp of its newest batch; 0: none since topics were enabled
	LastDue       record.Millis   // the latest due time of its records
	Config        record.TopicConfig
	Creator       uint64 // as in entry.Batch
	Origin        Origin
	Pins          Pins
	Keys          Keys
	IsFull        bool // it refuses produces, since jobs take too much space
	// AppendOnlyFrom is the offset from which the records of an append-only topic name their true writer. Other topics have 0.
	AppendOnlyFrom record.Offset
	KafkaSettings  record.KafkaSettings // only partition 0 has them
	// LargestPart is the size of the largest part that it ever got, if that is above 1 MiB. Readers reserve memory by it.
	LargestPart uint32
	// DeletedQueues has the queues that no worker may create again. Only partition 0 has them, from format 6 on.
	DeletedQueues record.QueueNames

	Transactions PartitionTransactions
	Erasures     TopicErasures    // from format 6 on
	AgeRaises    *entry.AgeRaises // from format 6 on; nil: there are none
	Past         *Past            // nil unless a restore or a failover has touched it

	// HasReportedStart says that a Kafka client has asked where a partition begins. Only partition 0 has it, from format 6 on.
	HasReportedStart bool

	Unclaimed Unclaimed // from format 6 on
	// InheritsAge says that its age is a copy of the cluster's; see kafkaconf.Topic.InheritsAge. It is false before format 6.
	InheritsAge bool

	// These follow from the queues, so no checkpoint has them. They are false before format 6.
	HasQueues, HasDeadJobs bool
}

// Unclaimed is the range of a partition's scheduled records that wait for its first queue. It is zero if there are none.
type Unclaimed struct{ From, To record.Offset }

// HasRecords reports whether the topic keeps any record above its floor.
func (t *Topic) HasRecords() bool { return t.PositionAfter > t.Floor }

// Summary describes all topics together. It is zero until topics are enabled.
type Summary struct {
	Format int
	Limits entry.Limits
	Counts entry.Counts
	// Split is the position at which topics were enabled. The records below it belong to the default
	// topic, and their offsets are their positions. Their entries take SplitBytes.
	Split      record.Position
	SplitBytes uint64
	NextID     uint64
	Changes    uint64 // how often a topic or a consumer was created, configured, rewound or deleted; a switch of the format counts once
	StateBytes int    // what topics, cursors and queues may take in a checkpoint of format 2
	JobRows    int
	Outcomes   Outcomes
	Jumps      uint64      // how often all topics have jumped; see entry.Jump
	Pause      entry.Pause // of the restore that has made this cluster
}

// deletion remembers a deleted name.
type deletion struct {
	name string
	time int64
}

// topics is the state of topics, consumers and links.
type topics struct {
	Summary
	byID    table.Table[uint64, Topic]
	ids     map[string]uint64 // by name
	floors  FloorIndex
	total   usage
	shares  map[uint64]usage // by creator
	deleted []deletion       // oldest first
	minute  int64            // since 1970, by the timestamps in entries
	created uint64           // how many topics clients created in that minute

	consumers    table.Table[record.Consumer, Consumer]
	queues       queueNames
	owners       Owners
	links        []Link           // immutable
	requestIDs   *requestid.Table // empty before format 3
	packs        manifest.Manifest
	runSums      runSums
	groups       *groups
	transactions *transactions
	erased       lastErasures                   // empty before format 5
	formerEnds   table.Table[string, formerEnd] // empty before format 6
	owesJump     bool                           // a forced vote may have lost records, and the topics have yet to jump
	lost         lostTopics                     // zero until the topics have jumped
	// unnoted names the topics whose HasQueues or HasDeadJobs may be outdated. It is empty between entries.
	unnoted []string
	changed uint64 // with a bucket, the last entry that a restore point should have
}

func newTopics() *topics {
	return &topics{
		byID: table.New(topicSchema), consumers: table.New(consumerSchema), requestIDs: requestid.New(),
		ids: make(map[string]uint64), floors: NewFloorIndex(), shares: make(map[uint64]usage), groups: newGroups(),
		transactions: newTransactions(), erased: newLastErasures(),
		formerEnds: table.New(formerEndSchema),
	}
}

// byName returns a topic for reading, or nil.
func (s *topics) byName(name string) *Topic { return s.byID.Get(s.ids[name]) }

// Format returns the cluster's format. It never falls.
func (m *Machine) Format() int {
	if m.topics == nil {
		return entry.FormatLog
	}
	return m.topics.Format
}

// HasTopics reports whether topics are enabled. They cannot be disabled again.
func (m *Machine) HasTopics() bool { return m.topics != nil }

// Summary describes the topics.
func (m *Machine) Summary() Summary {
	if m.topics == nil {
		return Summary{}
	}
	return m.topics.Summary
}

// Topics returns all topics, sorted by id. The default topic is always among them.
func (m *Machine) Topics() iter.Seq[Topic] {
	return func(yield func(Topic) bool) {
		if m.topics == nil {
			yield(m.wholeLog())
			return
		}
		for t := range m.topics.byID.All {
			if !yield(*t) {
				return
			}
		}
	}
}

// TopicsFrom yields the topics whose ids are at least first. It needs HasTopics.
func (m *Machine) TopicsFrom(first uint64) iter.Seq[Topic] {
	return func(yield func(Topic) bool) {
		for t := range m.topics.byID.Range(first, m.topics.NextID) {
			if !yield(*t) {
				return
			}
		}
	}
}

// Topic returns the topic with that name, if it exists.
func (m *Machine) Topic(name string) (Topic, bool) {
	switch {
	case m.topics == nil && name == record.DefaultTopic:
		return m.wholeLog(), true
	case m.topics == nil:
		return Topic{}, false
	}
	return m.TopicByID(m.topics.ids[name])
}

// TopicByID returns the topic with that id, if topics are enabled and it exists.
func (m *Machine) TopicByID(id uint64) (Topic, bool) {
	if m.topics != nil {
		if t := m.topics.byID.Get(id); t != nil {
			return *t, true
		}
	}
	return Topic{}, false
}

// index makes a new row of s.byID known by its name, and counts it.
func (s *topics) index(t *Topic) {
	s.ids[t.Name] = t.ID
	s.reindex(t, FloorKey{})
	u := topicUsage(t.Name)
	if t.ID == record.DefaultTopicID {
		u.topics = 0
	}
	s.charge(t.Creator, u)
	s.charge(0, usage{bytes: t.Origin.size()})
}

// isDeleted reports whether the name was deleted recently.
func (s *topics) isDeleted(name string, now int64) bool {
	return slices.ContainsFunc(s.deleted, func(d deletion) bool { return d.name == name && now-d.time < int64(recreateDelay) })
}

// create adds an empty topic that admit has accepted, and returns it for changes.
func (s *topics) create(name string, creator uint64, now int64) *Topic {
	t := s.byID.Insert(Topic{ID: s.NextID, Name: name, Creator: creator})
	s.NextID++
	s.Changes++
	s.index(t)
	s.appendGap(t, s.firstOffset(name), 0)
	s.deleted = slices.DeleteFunc(s.deleted, func(d deletion) bool { return d.name == name })
	if creator != 0 && !isPartition(name) {
		s.created = s.createdInMinute(now) + 1
		if s.created == 1 {
			s.minute = now / int64(time.Minute)
		}
	}
	return t
}

// remove deletes a row.
func (s *topics) remove(t *Topic) {
	s.byID.Delete(t.ID)
	delete(s.ids, t.Name)
	s.floors.Move(t.FloorKey(), FloorKey{})
	s.charge(t.Creator, topicUsage(t.Name).negated())
	s.charge(0, usage{bytes: -t.Origin.size()})
	s.Changes++
}

// blockName keeps writes from creating a deleted topic again.
func (s *topics) blockName(name string, now int64) {
	s.deleted = append(s.deleted, deletion{name, now})
	if len(s.deleted) > maxDeleted {
		s.deleted = s.deleted[1:]
	}
}

// changeTopic returns the verdict on a change of a topic, and carries it out.
func (m *Machine) changeTopic(c *entry.TopicChange, result *Result) Verdict {
	s := m.topics
	t := s.byName(c.Name)
	switch {
	case t.forbidsChange(c) && (c.ID == 0 || c.ID == t.ID):
		return AppendOnly
	case c.Op == entry.Start:
		return m.startTopic(c)
	case t != nil && s.closesLetterGaps(c):
		return m.closeLetterGaps(c)
	case c.Op == entry.Create && t != nil:
		return Exists
	case c.Op == entry.Create:
		return m.createTopic(c)
	case t == nil || c.ID != 0 && c.ID != t.ID:
		// Without the id, a late deletion or trim would hit a new topic of the same name.
		return NotFound
	case c.IsDerived && (t.Config != c.FromConfig || t.KafkaSettings != c.FromSettings):
		// The update would undo another that came first.
		return Stale
	case c.Op == entry.Update:
		return m.updateTopic(c, result)
	case c.Op == entry.Delete:
		return m.deleteTopic(c, result)
	case !s.holds(c.Checked):
		return Stale
	case c.Floor > t.StablePosition():
		return HasOpenRecords
	}
	// A floor never passes the topic's end (I18).
	to := entry.Boundary{Position: min(c.Floor, t.PositionAfter), Offset: c.First}
	t = s.byID.Edit(t.ID)
	s.acceptCheck(c.Checked, t, to.Position)
	t.noteFloor(to)
	m.trim(t, to)
	s.Changes++
	return Accepted
}

// createTopic creates a topic with all its partitions, or one row for an import.
func (m *Machine) createTopic(c *entry.TopicChange) Verdict {
	s := m.topics
	switch v := s.checkWritable(c.Name); {
	case v == Restoring, c.IsImplicit && v != Accepted:
		return v
	case c.IsImplicit && s.isDeleted(c.Name, c.Time):
		return Deleted
	case s.Limits.NoCreate && c.Creator != 0:
		return NotCreated
	}
	names := s.missingRows(c.Name, c.Config.PartitionCount())
	if c.ID != 0 { // each imported row keeps its id and its first offset
		names = []string{c.Name}
	}
	if v := m.admitRows(names, usage{}, c.Creator, c.Time); v != Accepted {
		return v
	}
	s.NextID = max(s.NextID, c.ID)
	for _, name := range names {
		m.setConfig(s.create(name, c.Creator, c.Time), c.Config)
	}
	t := s.byID.Edit(s.ids[c.Name])
	t.Next = max(t.Next, c.First)
	t.KafkaSettings = c.KafkaSettings
	if c.Config.AppendOnly {
		t.AppendOnlyFrom = max(c.First, c.AppendOnlyFrom)
	}
	t.Transactions.IsUsed = c.HasTransactions
	s.adoptCompression(c.Name)
	return Accepted
}

// updateTopic configures all partitions of a topic, and may add some.
func (m *Machine) updateTopic(c *entry.TopicChange, result *Result) Verdict {
	s := m.topics
	rows := s.rowsOf(c.Name)
	for _, t := range rows {
		if v := s.judgeUpdate(t, c); v != Accepted {
			return v
		}
	}
	if v := m.grow(rows, rows[0].Config.With(c.Config, c.Fields), c.Time, result); v != Accepted {
		return v
	}
	for _, t := range s.rowsOf(c.Name) {
		t = s.byID.Edit(t.ID)
		former := t.Config.RetainAge
		m.setConfig(t, t.Config.With(c.Config, c.Fields))
		if s.Format >= entry.Format6 {
			t.AgeRaises = t.AgeRaises.After(former, entry.AgeRaise{Time: c.Time, Age: t.Config.RetainAge, Next: t.Next})
		}
	}
	if c.IsKafka {
		s.byID.Edit(rows[0].ID).KafkaSettings = c.KafkaSettings
		s.adoptCompression(c.Name)
	}
	s.Changes++
	return Accepted
}

// judgeUpdate returns Accepted if one row can take an update.
func (s *topics) judgeUpdate(t *Topic, c *entry.TopicChange) Verdict {
	setsNewest := c.Fields&record.SetsKeys != 0 && c.Config.Keys == record.KeysNewest
	setsAppendOnly := c.Fields&record.SetsAppendOnly != 0 && c.Config.AppendOnly
	switch {
	case t.forbidsChange(c):
		return AppendOnly
	case c.NeedsTables() && t.Config.With(c.Config, c.Fields).CheckWhole() != nil: // another update came first
		return Stale
	case setsAppendOnly && t.ID == record.DefaultTopicID:
		// Legacy batches cannot name their writer. The leader refuses this change with an explanation.
		return Refused
	case setsAppendOnly && t.IsCopy() && !t.Origin.Config.AppendOnly:
		// The source would go on sending tombstones, and records without a true writer.
		return Mirrored
	case setsAppendOnly && !t.Config.AppendOnly && t.HasOpenRecords():
		// An abort would remove records from a topic that promises to keep them.
		return HasOpenRecords
	case setsNewest && (len(s.queues.of(t.Name)) > 0 || s.isDeadLetterTopic(t.Name)):
		// Compaction would delete unfinished jobs, or dead letters.
		return CompactsJobs
	}
	return Accepted
}

// deleteTopic deletes all partitions of a topic.
func (m *Machine) deleteTopic(c *entry.TopicChange, result *Result) Verdict {
	s := m.topics
	rows := s.rowsOf(c.Name)
	for _, t := range rows {
		switch {
		case t.forbidsChange(c):
			return AppendOnly
		case s.isDeadLetterTopic(t.Name) && !t.IsCopy(): // a copy may be deleted, because the mirror recreates it
			return InUse
		}
	}
	m.removeTopic(c, result)
	return Accepted
}

// removeTopic carries out a deletion.
func (m *Machine) removeTopic(c *entry.TopicChange, result *Result) {
	s := m.topics
	rows := s.rowsOf(c.Name)
	for _, t := range rows {
		if t.IsCopy() { // its next copy catches up separately
			s.doubt(int(t.Origin.Link))
		}
		// Consumers go by the topic's name. In a new topic of that name, their offsets would skip records.
		s.removeConsumers(slices.Collect(s.consumersOf(t.Name)), result)
		m.abortAllIn(t.ID)
		s.rememberEnd(t, m.Applied)
		s.remove(t)
	}
	s.transactions.unenrolTopic(c.Name)
	if !c.IsKafka { // Kafka's users empty a topic by deleting it and writing again
		s.blockName(c.Name, c.Time)
	}
	if s.Format >= entry.FormatTables && slices.ContainsFunc(rows, func(t *Topic) bool { return t.Bytes > 0 }) {
		s.packs.RequestPurge(m.Applied, m.Next)
	}
	freesSpace := slices.ContainsFunc(rows, func(t *Topic) bool { return t.HasRecords() || t.HasPins() })
	if s.Format < entry.FormatTables || freesSpace {
		m.raiseFloors()
	}
}
