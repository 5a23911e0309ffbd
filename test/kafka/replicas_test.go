package kafka_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/config"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// requireFactor checks the replicas of all partitions, as a declarative tool does.
func (a topicAdmin) requireFactor(name string, want int) {
	a.t.Helper()
	partitions := a.find(name).Partitions
	require.NotEmpty(a.t, partitions)
	for _, p := range partitions {
		require.Len(a.t, p.Replicas, want)
		require.Equal(a.t, p.Replicas, p.ISR)
		require.Subset(a.t, []int32{p.Leader}, p.Replicas, "clients take an unknown broker for a dead one")
	}
}

// reassign gives each partition from 0 on its replicas, and returns the code of the first.
func (a topicAdmin) reassign(name string, replicas ...[]int32) int16 {
	topic := kmsg.AlterPartitionAssignmentsRequestTopic{Topic: name}
	for i := range replicas {
		topic.Partitions = append(topic.Partitions, kmsg.AlterPartitionAssignmentsRequestTopicPartition{Partition: int32(i), Replicas: replicas[i]})
	}
	req := &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{topic}}
	outcomes := ask[*kmsg.AlterPartitionAssignmentsResponse](a.rawConn, req).Topics[0].Partitions
	require.Len(a.t, outcomes, len(replicas))
	return outcomes[0].ErrorCode
}

func TestATopicShowsItsReplicationFactor(t *testing.T) {
	t.Parallel()
	c := start(t, withRules(t, "p, shop, *, produce"))
	a := topicAdmin{dial(t, c.addProxy(func(p *config.Proxy) { p.Produce.HoldTimeout = testTimeout }).broker)}
	create := func(name string, factor int16, settings ...string) int16 {
		topic := topicToCreate(name, 2, settings...)
		topic.ReplicationFactor = factor
		created := a.createAll(false, topic)[0]
		a.is(nil, created.ErrorCode)
		a.requireFactor(name, int(created.ReplicationFactor))
		return created.ReplicationFactor
	}

	// The given one stays.
	require.EqualValues(t, 1, create("single", 1))
	require.EqualValues(t, 32, create("absurd", 30_000))
	require.EqualValues(t, 2, create("orders", 2, "min.insync.replicas=2"))
	require.Equal(t, []string{"min.insync.replicas=2"}, a.ownSettings("orders"))
	replace := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "orders"}}}
	a.is(nil, ask[*kmsg.AlterConfigsResponse](a.rawConn, replace).Resources[0].ErrorCode)
	a.is(nil, a.grow("orders", 3))
	_, err := c.log.Topic("orders").SetRetention(t.Context(), time.Hour)
	require.NoError(t, err)
	a.requireFactor("orders", 2)

	// Others show the voters.
	require.Eventually(t, func() bool { return len(a.find("default").Partitions[0].Replicas) == 3 }, testTimeout, 10*time.Millisecond)
	require.EqualValues(t, 3, create("unspecified", -1))
	a.is(nil, a.findOrCreate("implicit"))
	a.requireFactor("implicit", 3)
	_, err = c.log.Topic("native").Produce(t.Context(), new(logv1.Record))
	require.NoError(t, err)
	a.requireFactor("native", 3)
	require.Equal(t, "3", *a.describe(kmsg.ConfigResourceTypeBroker, "1", "default.replication.factor").Configs[0].Value)

	// It changes in place.
	one, two := []int32{1}, []int32{1, 1}
	create("moved", 3)
	id := a.find("moved").TopicID
	a.is(kerr.InvalidReplicaAssignment, a.reassign("moved", []int32{1, 2}))
	a.is(kerr.InvalidReplicaAssignment, a.reassign("moved", []int32{}))
	a.is(kerr.InvalidReplicaAssignment, a.reassign("moved", one, two))
	a.is(kerr.NoReassignmentInProgress, a.reassign("moved", nil))
	a.is(kerr.UnknownTopicOrPartition, a.reassign("moved", one, one, one))
	a.is(kerr.UnknownTopicOrPartition, a.reassign("missing", one))
	producer := topicAdmin{dial(t, c.addProxy(func(p *config.Proxy) { p.Principal = "shop" }).broker)}
	a.is(kerr.TopicAuthorizationFailed, producer.reassign("moved", one, one))
	a.requireFactor("moved", 3)

	a.is(nil, a.reassign("moved", two, two))
	a.requireFactor("moved", 2)
	require.Empty(t, ask[*kmsg.ListPartitionReassignmentsResponse](a.rawConn, new(kmsg.ListPartitionReassignmentsRequest)).Topics)
	a.is(nil, a.alter("moved", "logd.replication.factor=5"))
	require.Empty(t, a.ownSettings("moved"))
	c.killLeader()
	a.requireFactor("moved", 5)
	require.Equal(t, id, a.find("moved").TopicID)
}
