package groupview

import (
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// maxAssignments bounds the topics in all members' assignments, so that a description fits one message.
const maxAssignments = 4 * entry.MaxMembers

// addMembers describes the members, and notes in read which partitions they have.
func (s *scope) addMembers(read readings, g catalog.KafkaGroup) (members []*logv1.GroupMember) {
	for _, m := range g.Members {
		partitions, isOpaque := s.assigned(&g, &m)
		described := &logv1.GroupMember{
			Id: asText(m.ID), InstanceId: asText(m.InstanceID), ClientId: asText(m.ClientID), Host: asText(strings.TrimPrefix(m.ClientHost, "/")),
			PartitionCount: uint32(len(partitions)), Assignments: byTopic(partitions, maxAssignments/len(g.Members)), OpaqueAssignment: isOpaque,
		}
		for _, p := range partitions {
			r, isKnown := read[p]
			if !isKnown { // the topic has just grown
				continue
			}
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

// assigned returns the covered partitions of a member, sorted.
func (s *scope) assigned(g *catalog.KafkaGroup, m *entry.Member) (_ []partition, isOpaque bool) {
	set := map[partition]bool{}
	isReadable := s.catalog.Consumers.Assigned(g, m, func(topic string, number int) {
		if p := (partition{topic, number}); s.find(p) != nil {
			set[p] = true
		}
	})
	if !isReadable {
		return nil, true
	}
	return sortedKeys(set), false
}
