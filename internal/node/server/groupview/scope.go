package groupview

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

type partition struct {
	topic  string
	number int
}

func partitionOf(name string) partition {
	topic, number, _ := record.SplitPartition(name)
	return partition{topic, number}
}

func (p partition) compare(q partition) int {
	return cmp.Or(strings.Compare(p.topic, q.topic), cmp.Compare(p.number, q.number))
}

func sortedKeys[V any](m map[partition]V) []partition {
	return slices.SortedFunc(maps.Keys(m), partition.compare)
}

// reading is a group's progress in one partition.
type reading struct {
	cursor      *machine.Consumer
	isCommitted bool // if not, the cursor stands for the start
	next        record.Offset
	lag         catalog.Lag // without an age
	memberID    string
}

type readings map[partition]reading

// span is a partition with its lowest offset.
type span struct {
	catalog.Topic
	lowest record.Offset
}

// scope is the partitions that one call covers. It looks each up once, however many groups read it.
type scope struct {
	catalog *catalog.Catalog
	covers  func(partition) bool
	spans   map[partition]*span // of existing partitions only, so that assignments cannot fill it; nil: not covered
}

// newScope covers what the caller may see of a topic, of a partition, or with "" of all topics.
func newScope(topics *catalog.Catalog, by call.Caller, only string) *scope {
	topic, number, isPartition := record.SplitPartition(only)
	canSee := by.Grant.Visible()
	return &scope{catalog: topics, spans: map[partition]*span{}, covers: func(p partition) bool {
		isAsked := only == "" || p.topic == topic && (!isPartition || p.number == number)
		return isAsked && canSee(p.topic)
	}}
}

// find returns nil unless the partition exists and is covered.
func (s *scope) find(p partition) *span {
	found, isKnown := s.spans[p]
	if isKnown {
		return found
	}
	t, err := s.catalog.Find(record.RowName(p.topic, p.number))
	if err != nil {
		return nil
	}
	if s.covers(p) {
		lowest, _ := s.catalog.Records.EstimateLowest(t) // zero if the index is corrupt, which has an alarm of its own
		found = &span{t, lowest}
	}
	s.spans[p] = found
	return found
}

// readingsOf returns a group's progress in all partitions of the topics in which it has a commit or an assignment.
func (s *scope) readingsOf(g *catalog.KafkaGroup, cursors []*machine.Consumer) readings {
	byTopic := map[string][]*machine.Consumer{}
	for _, topic := range s.catalog.Consumers.AssignedTopics(g) {
		byTopic[topic] = nil
	}
	for _, c := range cursors {
		topic := record.BaseTopic(c.Topic)
		byTopic[topic] = append(byTopic[topic], c)
	}
	read := readings{}
	for topic, committed := range byTopic {
		s.measure(read, committed, true)
		s.measure(read, s.catalog.Consumers.Uncommitted(record.Consumer{Topic: topic, Name: g.Name}, committed), false)
	}
	return read
}

// measure adds the readings of those cursors whose partitions are covered.
func (s *scope) measure(read readings, cursors []*machine.Consumer, areCommitted bool) {
	for _, c := range cursors {
		p := partitionOf(c.Topic)
		if found := s.find(p); found != nil {
			next := max(found.Next, c.Next) // the span may be older than the cursor
			_, lag := s.catalog.Consumers.Backlog(found.Topic, c, found.lowest)
			read[p] = reading{cursor: c, isCommitted: areCommitted, next: next, lag: lag}
		}
	}
}
