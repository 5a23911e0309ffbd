package deletions

import (
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the rules of docs/guides/partitions.md. All other rules treat a partition as a topic.

func modelName(shown string) string { return strings.Replace(shown, ":0", "", 1) }

func partitionCount(c record.TopicConfig) int { return max(int(c.Partitions), 1) }

func (t *topic) base() string { return record.BaseTopic(t.name) }

func (t *topic) number() int32 {
	_, number, _ := record.SplitPartition(t.name)
	return int32(number)
}

// partitionsOf returns all partitions for a bare name, and otherwise the named one.
func (m *model) partitionsOf(name string) []*topic {
	return filter(sorted(m.topics), func(t *topic) bool { return t.name == name || t.base() == name })
}

// erasedWith returns what an erasure covers by the name of t. A bare name covers "every partition and its dead letters" (KF10).
func (m *model) erasedWith(t *topic) []*topic {
	return slices.Concat(m.partitionsOf(t.name), m.partitionsOf(t.name+".dead"))
}

func (m *model) queuesOf(name string) (all []*queue) {
	for _, t := range m.partitionsOf(name) {
		all = append(all, sorted(t.queues)...)
	}
	return all
}

// canGrow reports whether t may get the partitions of c.
func (t *topic) canGrow(c record.TopicConfig) bool {
	return t.name != "default" && c.Partitions > t.config.Partitions
}

// checkPartitions checks the count, and that "All partitions have the same settings".
func (w *world) checkPartitions(t *topic) {
	all := w.partitionsOf(t.base())
	if t.config != all[0].config || !strings.HasSuffix(t.name, ".dead") && len(all) != partitionCount(t.config) {
		w.violation("wrong partitions", "%s has %v, and the first of %d partitions has %v", t.name, t.config, len(all), all[0].config)
	}
}

// addPartition gives a new partition each queue and native cursor that all others have, with the settings of partition 0.
func (m *model) addPartition(name string, s *seenTopic, first *topic) {
	others := m.partitionsOf(first.name)
	m.addTopic(name, s.Id, first.config)
	for consumer := range first.cursors {
		_, isCopied := s.cursors[consumer]
		lacksIt := func(t *topic) bool {
			c := t.cursors[consumer]
			return c == nil || c.isFromGroup || c.isMovedByGroup && (!c.mayHaveMoved || !isCopied)
		}
		if !slices.ContainsFunc(others, lacksIt) {
			m.topics[name].cursors[consumer] = &cursor{keys: map[string]*item{}}
		}
	}
	for _, q := range first.queues {
		if !slices.ContainsFunc(others, func(t *topic) bool { return t.queues[q.name] == nil }) {
			m.topics[name].queues[q.name] = &queue{name: q.name, config: q.config, jobs: map[uint64]*job{}}
		}
	}
}
