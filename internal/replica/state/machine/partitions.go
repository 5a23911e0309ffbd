package machine

import (
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// A partition is a row of the table of topics. Partition 0 has the topic's bare name, and all rows have the same TopicConfig.
// The dead letters of orders:1 go to orders:1.dead, which comes with that partition's first queue. It is a row of orders.dead:
// it has its settings, and is deleted with it. Topics of dead letters have no count, and may lack some rows.

// RowNames returns the names of all rows of the topic with a bare name, by partition.
func (m *Machine) RowNames(base string) (names []string) {
	if m.topics == nil {
		return nil
	}
	for _, t := range m.topics.rowsOf(base) {
		names = append(names, t.Name)
	}
	return names
}

// rowsOf returns, for reading, the rows of the topic with a bare name.
func (s *topics) rowsOf(base string) (rows []*Topic) {
	count := 0
	if first := s.byName(base); first != nil {
		count = first.Config.PartitionCount()
	}
	if strings.HasSuffix(base, record.DeadSuffix) && s.Format >= entry.FormatExtended {
		count = record.MaxPartitions // the letters outlast their topic and its count
	}
	for partition := range count {
		if t := s.byName(record.RowName(base, partition)); t != nil {
			rows = append(rows, t)
		}
	}
	return rows
}

// missingRows returns those of a topic's first count rows that do not exist.
func (s *topics) missingRows(base string, count int) (names []string) {
	for partition := range count {
		if name := record.RowName(base, partition); s.byName(name) == nil {
			names = append(names, name)
		}
	}
	return names
}

// missingLetterRows returns the rows to create so that the named row of dead letters exists.
func (s *topics) missingLetterRows(name string) []string {
	names := slices.Compact([]string{record.BaseTopic(name), name})
	return slices.DeleteFunc(names, func(name string) bool { return s.byName(name) != nil })
}

// admitRows is admit for new rows of one topic, together with u. Only partition 0 counts against the limit of creations in a
// minute, or a topic with more partitions than that could never be created.
func (m *Machine) admitRows(names []string, u usage, creator uint64, now int64) Verdict {
	if len(names) == 0 {
		return Accepted
	}
	all := u
	for _, name := range names {
		all = all.plus(topicUsage(name))
	}
	if v := m.topics.checkQuotas(all, creator); v != Accepted || isPartition(names[0]) {
		return v
	}
	return m.admit(topicUsage(names[0]), creator, now)
}

func isPartition(name string) bool { return record.BaseTopic(name) != name }

// createRows adds rows that admitRows has accepted. They get the settings of partition 0, which exists or comes first.
func (m *Machine) createRows(names []string, creator uint64, now int64) {
	s := m.topics
	for _, name := range names {
		t := s.create(name, creator, now)
		m.setConfig(t, s.byName(record.BaseTopic(name)).Config)
	}
}

// ensurePartitions creates or grows a topic, so that it has at least count partitions. It checks only the quotas.
func (m *Machine) ensurePartitions(base string, count int, creator uint64, now int64) Verdict {
	missing := m.topics.missingRows(base, count)
	if v := m.admitRows(missing, usage{}, creator, now); v != Accepted {
		return v
	}
	m.createRows(missing, creator, now)
	m.topics.raiseCount(base, count)
	return Accepted
}

// raiseCount makes the rows of a topic say that it has count partitions, unless they say more.
func (s *topics) raiseCount(base string, count int) {
	for partition := range count {
		if t := s.byName(record.RowName(base, partition)); t.Config.PartitionCount() < count {
			s.byID.Edit(t.ID).Config.Partitions = uint32(count)
		}
	}
}

// ensureLetterRow creates a row of dead letters like orders:1.dead if it is missing, and orders.dead with it. u counts against
// the quotas together with them.
func (m *Machine) ensureLetterRow(name string, u usage, creator uint64, now int64) Verdict {
	missing := m.topics.missingLetterRows(name)
	v := m.admitRows(missing, u, creator, now)
	if v == Accepted {
		m.createRows(missing, creator, now)
	}
	return v
}

// closesLetterGaps reports whether c, the change of an existing topic, asks for closeLetterGaps. Format 4 refuses it as Exists.
func (s *topics) closesLetterGaps(c *entry.TopicChange) bool {
	isImplicitCreation := c.Op == entry.Create && c.IsImplicit
	return isImplicitCreation && s.Format >= entry.Format5 && strings.HasSuffix(c.Name, record.DeadSuffix)
}

// closeLetterGaps gives a topic of dead letters all partitions below its last one, as Kafka's clients expect.
func (m *Machine) closeLetterGaps(c *entry.TopicChange) Verdict {
	s := m.topics
	if v := s.checkWritable(c.Name); v != Accepted {
		return v
	}
	rows := s.rowsOf(c.Name)
	_, last, _ := record.SplitPartition(rows[len(rows)-1].Name)
	missing := s.missingRows(c.Name, last)
	v := m.admitRows(missing, usage{}, 0, c.Time)
	if v == Accepted {
		m.createRows(missing, 0, c.Time)
	}
	return v
}

// GrowthObstacle says why t cannot get the count of partitions in the configuration to, or returns "". It does not know the
// topic's queues.
func (t *Topic) GrowthObstacle(to record.TopicConfig, format int) string {
	switch {
	case to.PartitionCount() == t.Config.PartitionCount():
	case to.PartitionCount() < t.Config.PartitionCount():
		return "a partition cannot be removed"
	case format >= entry.Format6:
	case t.Config.Keys == record.KeysHistory, to.Keys == record.KeysHistory:
		return `it has keys "history"`
	}
	return ""
}

// GrowthObstacle returns a setting of the queue c that keeps its topic from growing, or "". Format 6 has none.
func (c *Consumer) GrowthObstacle(format int) string {
	switch {
	case format >= entry.Format6:
	case c.ByKey:
		return "by_key"
	case c.RateLimit != 0:
		return "rate_limit"
	case c.Cron != "":
		return "cron"
	}
	return ""
}

// WholeSettingsOf returns the settings that belong to the queues of all partitions together: those share one rate limit, and
// partition 0 gets the periodic jobs.
func WholeSettingsOf(c record.QueueConfig) (whole record.QueueConfig) {
	if c.RateLimit != 0 {
		whole.RateLimit, whole.RatePeriod, whole.RateBurst = c.RateLimit, c.RatePeriod, c.RateBurst
	}
	if c.Cron != "" {
		whole.Cron, whole.CronZone = c.Cron, c.CronZone
	}
	return whole
}

// needsOnePartition reports whether a queue has settings that exclude several partitions, as some do before format 6.
func (s *topics) needsOnePartition(c record.QueueConfig) bool {
	return s.Format < entry.Format6 && WholeSettingsOf(c) != record.QueueConfig{}
}

// refusesQueue reports whether the topic of the named row has several partitions, which a queue's settings exclude.
func (s *topics) refusesQueue(row string, c record.QueueConfig) bool {
	return s.needsOnePartition(c) && s.byName(row).Config.IsPartitioned()
}

// splitsWholeSettings reports whether a change of one partition's queue would give that another rate or schedule than the others.
func (s *topics) splitsWholeSettings(change *entry.ConsumerChange) bool {
	t := s.byName(change.Topic)
	if s.Format < entry.Format6 || t == nil || !t.Config.IsPartitioned() {
		return false
	}
	var now record.QueueConfig
	if c := s.consumers.Get(change.Consumer); c != nil {
		now = c.QueueConfig
	}
	return WholeSettingsOf(now) != WholeSettingsOf(now.With(change.QueueConfig, change.Fields))
}

// grow returns the verdict on the count of partitions in an update, and adds the new rows with their consumers.
func (m *Machine) grow(rows []*Topic, to record.TopicConfig, now int64, result *Result) Verdict {
	s := m.topics
	first := rows[0]
	if to.PartitionCount() == first.Config.PartitionCount() {
		return Accepted
	}
	if v := s.checkWritable(first.Name); v != Accepted {
		// A copy has the partitions of its source, and nothing would copy those of a sealed topic.
		return v
	}
	if first.GrowthObstacle(to, s.Format) != "" {
		return CannotGrow
	}
	for _, t := range rows {
		for _, name := range s.queues.of(t.Name) {
			if s.consumers.Get(name).GrowthObstacle(s.Format) != "" {
				return CannotGrow
			}
		}
	}
	// Without its queues, a new partition would lose jobs under keep_unfinished once the first queue to come had finished them.
	copies, v := s.planCopies(first, to.PartitionCount(), now)
	if v != Accepted {
		return v
	}
	missing := s.missingRows(first.Name, to.PartitionCount())
	if v := m.admitConsumers(copies, missing, first.Creator); v != Accepted {
		return v
	}
	m.createRows(missing, first.Creator, now)
	s.raiseCount(first.Name, to.PartitionCount())
	for _, c := range copies {
		m.createConsumer(c, result)
	}
	return Accepted
}
