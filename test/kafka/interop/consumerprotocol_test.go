package interop_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/test/kafka/interop/line"
)

const consumerProtocol = "group.protocol=consumer"

var consumerProtocolClients = []string{"java-4", "confluent-kafka", "franz-go"}

func TestConsumerProtocol(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for heartbeats")
	}
	w := start(t)
	for _, name := range consumerProtocolClients {
		t.Run(name, func(t *testing.T) {
			heartbeats := w.requests(t, "ConsumerGroupHeartbeat")
			w.checkGroupResumes(t, clientNamed(name), consumerProtocol)
			require.Greater(t, w.requests(t, "ConsumerGroupHeartbeat"), heartbeats)
			require.Zero(t, w.requests(t, "JoinGroup"), "a client has fallen back to the classic protocol")
		})
	}
	t.Run("failover", w.checkMixedGroupSurvives)
}

// KF7: the clients share a group, with a partition each. The leader's kill changes no epoch, and each record is read once.
func (w *world) checkMixedGroupSurvives(t *testing.T) {
	const half = 20
	partitions := len(consumerProtocolClients)
	recordsOf := func(partition int64) []line.Record { return placed(numbered(0, 2*half, 100), partition, 0) }
	w.createTopic(t, partitions)
	observer := operator{t: t, broker: w.sidecars[1]}.connect()
	var members []*driver
	var before kmsg.ConsumerGroupDescribeResponseGroup
	for _, name := range consumerProtocolClients {
		members = append(members, clientNamed(name).startConsumer(t, w.sidecars[0], 2*half, consumerProtocol))
		before = awaitSettledGroup(t, observer, len(members))
	}
	for partition := range int64(partitions) {
		w.post(t, recordsOf(partition)[:half])
	}
	for _, member := range members {
		member.awaitLines(half)
	}

	require.NoError(t, w.leader(t).Kill())
	awaitSettledGroup(t, observer, len(members))
	enough := w.requests(t, "ConsumerGroupHeartbeat") + float64(2*len(members))
	until(t, "the new leader has the members' heartbeats", func() bool { return w.requests(t, "ConsumerGroupHeartbeat") >= enough })
	after := awaitSettledGroup(t, observer, len(members))
	require.Equal(t, before.Epoch, after.Epoch)
	require.ElementsMatch(t, before.Members, after.Members)

	// Each member leaves after its last record, and another takes its partition at the committed offset.
	for i, member := range members {
		awaitSettledGroup(t, observer, len(members)-i)
		first, err := line.Parse(member.lines()[0])
		require.NoError(t, err)
		w.post(t, recordsOf(first.Partition)[half:])
		requireLines(t, lines(recordsOf(first.Partition)), member.finish(), member.name)
	}
	w.requireCommits(t, slices.Repeat([]int{2 * half}, partitions)...)
	require.Zero(t, w.requests(t, "JoinGroup"))
}

func awaitSettledGroup(t *testing.T, observer *kgo.Client, members int) (group kmsg.ConsumerGroupDescribeResponseGroup) {
	t.Helper()
	until(t, fmt.Sprintf("the group is stable with %d members", members), func() bool {
		req := kmsg.ConsumerGroupDescribeRequest{Groups: []string{topic(t)}}
		resp, err := req.RequestWith(testutil.Context(t, timeout), observer)
		require.NoError(t, err)
		group = resp.Groups[0]
		return group.State == "Stable" && len(group.Members) == members
	})
	return group
}
