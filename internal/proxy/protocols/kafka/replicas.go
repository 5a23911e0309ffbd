package kafka

import (
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
	"github.com/logd-io/logd/internal/wire/record"
)

// Clients take the length of a partition's list of replicas for the topic's replication factor. So with a factor of 3, the
// replicas are 1, 1 and 1, all in sync. Other ids would be brokers that the response lacks, which clients take for dead ones.

// maxShownReplicas bounds that list, and so the size of Metadata.
const maxShownReplicas = 32

// shownReplicas returns how many replicas a topic shows.
func shownReplicas(t *topicDescription) int {
	return int(min(max(t.GetReplicationFactor(), 1), maxShownReplicas))
}

// sharedPartitions has the partitions of the largest topic, for each number of replicas. Each list is built at its first use.
var sharedPartitions = func() (lists [maxShownReplicas + 1]func() []kmsg.MetadataResponseTopicPartition) {
	for count := range lists {
		lists[count] = sync.OnceValue(func() []kmsg.MetadataResponseTopicPartition {
			replicas := slices.Repeat([]int32{brokerID}, count)
			all := make([]kmsg.MetadataResponseTopicPartition, record.MaxPartitions)
			for i := range all {
				all[i] = kmsg.MetadataResponseTopicPartition{Partition: int32(i), Leader: brokerID, LeaderEpoch: -1, Replicas: replicas, ISR: replicas}
			}
			return all
		})
	}
	return lists
}()

// metadataPartitions returns the partitions of a topic. They are immutable, since all responses share them.
func metadataPartitions(t *topicDescription) []kmsg.MetadataResponseTopicPartition {
	return sharedPartitions[shownReplicas(t)]()[:min(t.GetPartitions(), record.MaxPartitions)]
}

// checkReplicas accepts a list of replicas that Metadata could show.
func checkReplicas(replicas []int32) error {
	namesOther := slices.ContainsFunc(replicas, func(id int32) bool { return id != brokerID })
	if namesOther || len(replicas) == 0 || len(replicas) > maxShownReplicas {
		return kafkaerr.New(kerr.InvalidReplicaAssignment,
			"an assignment must name only broker %d, once for each of up to %d replicas; logd copies each partition to all its nodes", brokerID, maxShownReplicas)
	}
	return nil
}

// assignedFactor returns the replication factor that the assignment of a topic's partition stands for. earlier is that of the
// partitions before it, or 0.
func assignedFactor(replicas []int32, earlier int) (int, error) {
	if err := checkReplicas(replicas); err != nil {
		return 0, err
	}
	if earlier != 0 && len(replicas) != earlier {
		return 0, kafkaerr.New(kerr.InvalidReplicaAssignment, "the partitions of a topic must have the same number of replicas, not %d and %d", earlier, len(replicas))
	}
	return len(replicas), nil
}
