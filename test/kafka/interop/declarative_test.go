package interop_test

import (
	"testing"

	"github.com/IBM/sarama"
	"github.com/stretchr/testify/require"
)

// Terraform's Kafka provider is built on sarama. It counts a partition's replicas, and lowers a factor by reassigning
// each partition to the start of its list.
func TestSaramaReadsAndLowersAReplicationFactor(t *testing.T) {
	w := start(t)
	config := sarama.NewConfig()
	config.Version = sarama.V2_7_0_0
	client, err := sarama.NewClient([]string{w.sidecars[0]}, config)
	require.NoError(t, err)
	admin, err := sarama.NewClusterAdminFromClient(client)
	require.NoError(t, err)
	defer admin.Close()
	replicas := func() []int32 {
		require.NoError(t, client.RefreshMetadata("orders"))
		all, err := client.Replicas("orders", 1)
		require.NoError(t, err)
		inSync, err := client.InSyncReplicas("orders", 1)
		require.NoError(t, err)
		require.Equal(t, all, inSync)
		return all
	}
	require.NoError(t, admin.CreateTopic("orders", &sarama.TopicDetail{NumPartitions: 2, ReplicationFactor: 4}, false))
	require.Len(t, replicas(), 4)

	fewer := replicas()[:2]
	require.NoError(t, admin.AlterPartitionReassignments("orders", [][]int32{fewer, fewer}))
	ongoing, err := admin.ListPartitionReassignments("orders", []int32{0, 1})
	require.NoError(t, err)
	require.Empty(t, ongoing)
	require.Equal(t, fewer, replicas())
}
