package kafkaconf

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// ForCopy returns the settings that a copy of t with the configuration c gets, in a cluster of that format.
func (t Topic) ForCopy(c record.TopicConfig, format int, isRestore bool) record.KafkaSettings {
	follow := Follow
	if format >= entry.Format5 {
		follow = FollowWithAppendTime
	}
	if isRestore { // another cluster has its own replication factor, but this one gets its topic back
		follow = FollowWithFactor
	}
	copied := Topic{c, follow(t.Pairs, t.Config, c)}
	if format >= entry.Format6 {
		copied = copied.StillInheriting(t)
	}
	return copied.Pairs
}
