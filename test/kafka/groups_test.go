package kafka_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// groupConsumer is a franz-go consumer of the topic that has its group's name and four partitions.
type groupConsumer struct {
	*kgo.Client
	mu      sync.Mutex
	owned   []int32
	revoked int
}

func newGroupConsumer(t *testing.T, broker, group string, opts ...kgo.Opt) *groupConsumer {
	m := new(groupConsumer)
	assign := func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.owned = append(m.owned, partitions[group]...)
	}
	revoke := func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.revoked += len(partitions[group])
		m.owned = slices.DeleteFunc(m.owned, func(p int32) bool { return slices.Contains(partitions[group], p) })
	}
	m.Client = newClient(t, broker, append(opts,
		kgo.ConsumerGroup(group), kgo.ConsumeTopics(group), kgo.HeartbeatInterval(100*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.OnPartitionsAssigned(assign), kgo.OnPartitionsRevoked(revoke), kgo.OnPartitionsLost(revoke), kgo.RecordPartitioner(kgo.ManualPartitioner()),
	)...)
	return m
}

func (m *groupConsumer) partitions() (owned []int32, revoked int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.owned), m.revoked
}

func (m *groupConsumer) generation() int32 {
	_, generation := m.GroupMetadata()
	return generation
}

// requireGroupShares waits for equal shares, and writes a record to each partition. The members must get and commit
// exactly those records.
func requireGroupShares(t *testing.T, topic, value string, members ...*groupConsumer) {
	t.Helper()
	share := 4 / len(members)
	require.Eventually(t, func() bool {
		return !slices.ContainsFunc(members, func(m *groupConsumer) bool {
			owned, _ := m.partitions()
			return len(owned) != share || m.generation() != members[0].generation()
		})
	}, testTimeout, 10*time.Millisecond)

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	for p := range int32(4) {
		require.NoError(t, members[0].ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: p, Value: []byte(value)}).FirstErr())
	}
	var read []int32
	for i, m := range members {
		for len(read) < (i+1)*share {
			fetches := m.PollFetches(ctx)
			require.NoError(t, fetches.Err())
			for r := range fetches.RecordsAll() {
				require.Equal(t, value, string(r.Value))
				read = append(read, r.Partition)
			}
		}
		require.NoError(t, m.CommitUncommittedOffsets(ctx))
	}
	require.ElementsMatch(t, []int32{0, 1, 2, 3}, read)
}

func TestGroupsSpanProxies(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	second := c.addProxy()
	for name, tc := range map[string]struct {
		balancer kgo.GroupBalancer
		revoked  int
	}{"eager": {kgo.RangeBalancer(), 4}, "cooperative": {kgo.CooperativeStickyBalancer(), 2}} {
		t.Run(name, func(t *testing.T) {
			c.createTopic(name, 4)
			a := newGroupConsumer(t, c.broker, name, kgo.Balancers(tc.balancer))
			requireGroupShares(t, name, "alone", a)
			b := newGroupConsumer(t, second.broker, name, kgo.Balancers(tc.balancer))
			requireGroupShares(t, name, "shared", a, b)
			_, revoked := a.partitions()
			require.Equal(t, tc.revoked, revoked)
			a.Close()
			requireGroupShares(t, name, "taken over", b)
		})
	}

	t.Run("static", func(t *testing.T) {
		c.createTopic("static", 4)
		instance := func(broker, id string) *groupConsumer {
			return newGroupConsumer(t, broker, "static", kgo.InstanceID(id), kgo.Balancers(kgo.RangeBalancer()))
		}
		a := instance(c.broker, "a")
		b := instance(second.broker, "b")
		requireGroupShares(t, "static", "first", a, b)
		generation := a.generation()
		a.Close()
		a = instance(second.broker, "a")
		b.Close()
		b = instance(c.broker, "b")
		requireGroupShares(t, "static", "restarted", a, b)
		require.Equal(t, generation, a.generation())

		a.Close()
		leave := &kmsg.LeaveGroupRequest{Version: 5, Group: "static", Members: []kmsg.LeaveGroupRequestMember{{InstanceID: new("a")}}}
		require.Zero(t, ask[*kmsg.LeaveGroupResponse](dial(t, c.broker), leave).Members[0].ErrorCode)
		requireGroupShares(t, "static", "removed", b)
	})
}

// KF7.
func TestAFailoverRebalancesNoStableGroup(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.createTopic("orders", 4)
	a := newGroupConsumer(t, c.broker, "orders")
	b := newGroupConsumer(t, c.addProxy().broker, "orders")
	requireGroupShares(t, "orders", "before", a, b)
	id, generation := a.GroupMetadata()
	_, revokedBefore := a.partitions()

	c.killLeader()
	conn := dial(t, c.broker)
	beat := &kmsg.HeartbeatRequest{Version: 4, Group: "orders", MemberID: id, Generation: generation}
	require.Zero(t, ask[*kmsg.HeartbeatResponse](conn, beat).ErrorCode, "the proxy holds it")
	requireGroupShares(t, "orders", "after", a, b)
	require.Zero(t, ask[*kmsg.HeartbeatResponse](conn, beat).ErrorCode)
	_, revoked := a.partitions()
	require.Equal(t, revokedBefore, revoked)
}
