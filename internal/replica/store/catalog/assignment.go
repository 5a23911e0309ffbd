package catalog

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// Assigned passes on the partitions of a group's member. A client may have assigned some twice, or some that do not exist.
// If the result is false, the assignment is not in the format of Kafka's consumers, and the partitions mean nothing.
func (cs *Consumers) Assigned(g *KafkaGroup, m *entry.Member, add func(topic string, partition int)) (isReadable bool) {
	if g.Type != entry.ConsumerGroup {
		return m.Assignment == "" || g.ProtocolType == "consumer" && parseAssignment([]byte(m.Assignment), add)
	}
	for _, held := range cs.c.NamePartitions(m.Held()) {
		for _, number := range held.Indexes {
			add(held.Topic, int(number))
		}
	}
	return true
}

// AssignedTopics returns the bare names of the topics in which a group's members have partitions.
func (cs *Consumers) AssignedTopics(g *KafkaGroup) []string {
	all := map[string]bool{}
	for i := range g.Members {
		topics := map[string]bool{}
		isReadable := cs.Assigned(g, &g.Members[i], func(topic string, partition int) {
			if !topics[topic] && partition < cs.c.Partitions(topic) {
				topics[topic] = true
			}
		})
		if isReadable {
			maps.Copy(all, topics)
		}
	}
	return slices.Collect(maps.Keys(all))
}

// parseAssignment passes on those partitions of a classic consumer's assignment that can exist, and reports whether the
// bytes are well formed. Every version begins with the same list of topics, and what follows it belongs to the assignor.
//
// A client wrote the bytes. kmsg's decoder would allocate by their counts, and this one does not (KF9).
func parseAssignment(data []byte, add func(topic string, partition int)) bool {
	r := kbin.Reader{Src: data}
	if version := r.Int16(); version < 0 {
		return false
	}
	for topics := r.Int32(); topics > 0 && r.Ok(); topics-- {
		topic := r.String()
		isTopic := record.CheckBareTopic(topic) == nil
		for count := r.Int32(); count > 0 && r.Ok(); count-- {
			number := r.Uint32()
			if isTopic && r.Ok() && number < record.MaxPartitions {
				add(topic, int(number))
			}
		}
	}
	return r.Ok()
}
