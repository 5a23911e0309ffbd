package kafka_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/record"
)

// groups returns the ids that ListGroups reports.
func (k *committer) groups() (ids []string) {
	for _, g := range ask[*kmsg.ListGroupsResponse](k.rawConn, new(kmsg.ListGroupsRequest)).Groups {
		ids = append(ids, g.Group)
	}
	return ids
}

// requireSpared requires that Kafka's deletions are refused in the given partitions, and change nothing.
func (k *committer) requireSpared(partitions ...int32) {
	k.t.Helper()
	before := k.fetch()
	k.are(kerr.NonEmptyGroup, k.deleteGroup())
	for _, p := range partitions {
		k.are(kerr.GroupSubscribedToTopic, k.deleteOffset(p))
	}
	require.Equal(k.t, before, k.fetch())
}

func (c *cluster) rewindCursor(partition, name string, offset uint64) {
	c.t.Helper()
	_, err := c.log.Topic(partition).Cursor(name).Rewind(c.t.Context(), offset)
	require.NoError(c.t, err)
}

// KF12
func TestKafkaDeletesOnlyItsOwnCursors(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("orders", 2)
	c.createTopic("payments", 1)
	c.createTopic("orders.dead", 1)
	c.produceJobs("a", 2, 3)

	t.Run("a native cursor", func(t *testing.T) {
		k := newCommitter(t, c.broker, "native", "orders")
		c.rewindCursor("orders:0", k.group, 1)
		require.Contains(t, k.groups(), k.group)
		k.requireSpared(0, 1)
		k.are(nil, k.commit(2, "", 0, 1)) // as when an operator resets its offsets with Kafka's tools
		k.requireSpared(0, 1)
		require.NoError(t, c.log.Topic("orders").Cursor(k.group).Delete(t.Context()))
		require.Empty(t, k.fetch())
		k.are(nil, k.deleteGroup())
	})
	t.Run("a cursor that both have moved", func(t *testing.T) {
		c.createTopic("grown", 2)
		k := newCommitter(t, c.broker, "shared", "grown")
		k.are(nil, k.commit(0, "", 0, 1))
		c.rewindCursor("grown:1", k.group, 0)
		k.requireSpared(0, 1)
		admin := topicAdmin{k.rawConn}
		admin.is(nil, admin.grow("grown", 3))
		k.are(nil, k.commit(0, "", 2))
		k.requireSpared(0, 1, 2)
		k.are(nil, k.commit(0, "", 1)) // the group takes it back
		k.are(nil, k.deleteGroup())
		require.Empty(t, k.fetch())
	})
	t.Run("a native cursor with the same name on another topic", func(t *testing.T) {
		k := newCommitter(t, c.broker, "namesake", "payments")
		k.are(nil, k.commit(0, "", 0))
		c.rewindCursor("orders:1", k.group, 2)
		k.are(nil, k.deleteGroup())
		require.Equal(t, []string{"1=2"}, k.fetch())
	})
	t.Run("a native reader that has committed nothing", func(t *testing.T) {
		k := newCommitter(t, c.broker, "successor", "orders")
		k.are(nil, k.commit(3, "", 0, 1))
		_, err := c.log.Topic("orders").Cursor(k.group).Next(t.Context(), "", 0)
		require.NoError(t, err)
		k.requireSpared(0, 1)
	})
	t.Run("a redrive's cursor", func(t *testing.T) {
		k := newCommitter(t, c.broker, record.RedriveCursor("mail"), "orders.dead")
		c.rewindCursor(k.topic, k.group, 0)
		require.NotContains(t, k.groups(), k.group)
		require.Contains(t, k.groups(), "successor", "the list goes on behind it")
		require.Empty(t, k.fetch())
		k.are(kerr.GroupIDNotFound, append(k.deleteGroup(), k.deleteOffset(0)...))
		_, err := c.log.Topic(k.topic).Cursor(k.group).Describe(t.Context())
		require.NoError(t, err)

		k.group = "redrive-orders" // a real group may have such a name
		k.are(nil, k.commit(0, "", 0))
		require.Contains(t, k.groups(), k.group)
		require.Equal(t, []string{"0=0"}, k.fetch())
		k.are(nil, k.deleteGroup())
	})
}
