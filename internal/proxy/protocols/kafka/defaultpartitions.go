package kafka

import (
	"strconv"
	"strings"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// As in Kafka, the default number of partitions is a setting of the broker, which is this proxy. The nodes do not know it.

// defaultPartitionsOf returns the number of partitions for a new topic whose client names none.
func (s *Server) defaultPartitionsOf(topic string) int32 {
	if strings.HasSuffix(topic, record.DeadSuffix) {
		return 1 // the leader refuses more, since dead letters get their partitions from queues
	}
	return int32(max(s.DefaultPartitions, 1))
}

// showDefaultPartitions puts that number into the broker's settings, as a node has described them.
func (s *Server) showDefaultPartitions(settings []*nodev1.KafkaSetting) {
	for _, setting := range settings {
		if setting.GetName() == "num.partitions" {
			setting.Value = strconv.Itoa(max(s.DefaultPartitions, 1))
		}
	}
}
