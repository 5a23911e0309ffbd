package groupview

import (
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// maxAssignments bounds the topics in all members' assignments, so that a description fits one message.
const maxAssignments = 4 * entry.MaxMembers

// addMembers describes the members, and adds their partitions to read.
func (s *scope) addMembers(read readings, g catalog.KafkaGroup) (members []*logv1.GroupMember) {
	for _, m := range g.Members {
		partitions, isOpaque := s.assigned(g, &m)
		described := &logv1.GroupMember{
			Id: asText(m.ID), InstanceId: asText(m.InstanceID), ClientId: asText(m.ClientID), Host: asText(strings.TrimPrefix(m.ClientHost, "/")),
			PartitionCount: uint32(len(partitions)), Assignments: byTopic(partitions, maxAssignments/len(g.Members)), OpaqueAssignment: isOpaque,
		}
		for _, p := range partitions {
			r := read[p]
			r.next = s.find(p).Next
			r.memberID = described.Id
			read[p] = r
			described.Lag += r.lag.Records
			described.Held += r.lag.Held
		}
		members = append(members, described)
	}
	return members
}

// byTopic returns the first topics of sorted partitions.
func byTopic(partitions []partition, limit int) (topics []*logv1.GroupAssignment) {
	var last *logv1.GroupAssignment
	for _, p := range partitions {
		if last == nil || last.Topic != p.topic {
			if len(topics) == limit {
				break
			}
			last = &logv1.GroupAssignment{Topic: p.topic}
			topics = append(topics, last)
		}
		last.Partitions = append(last.Partitions, uint32(p.number))
	}
	return topics
}

func (s *scope) hasAssignment(g catalog.KafkaGroup) bool {
	return slices.ContainsFunc(g.Members, func(m entry.Member) bool {
		partitions, _ := s.assigned(g, &m)
		return len(partitions) > 0
	})
}

// assigned returns the covered partitions of a member, sorted.
func (s *scope) assigned(g catalog.KafkaGroup, m *entry.Member) (_ []partition, isOpaque bool) {
	set := map[partition]bool{}
	add := func(p partition) {
		if s.find(p) != nil {
			set[p] = true
		}
	}
	switch {
	case g.Type == entry.ConsumerGroup:
		for _, held := range s.catalog.NamePartitions(m.Held()) {
			for _, number := range held.Indexes {
				add(partition{held.Topic, int(number)})
			}
		}
	case m.Assignment == "":
	case g.ProtocolType != "consumer" || !parseAssignment([]byte(m.Assignment), add):
		return nil, true
	}
	return sortedKeys(set), false
}
