package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	promtest "github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

// G7, G8 and KF6.
func TestAPartitionMovesOnlyAfterItsOwnerHasGivenItUp(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.setTopic("t", 3)
		a, b, d := c.consumer("a", "t"), c.consumer("b", "t"), c.consumer("d", "t")
		a.beat()
		b.beat()
		c.linger(2*time.Second, a, b)
		require.Equal(t, []string{"t t:1", ""}, []string{a.reads(), b.reads()})
		require.Equal(t, "accepted", c.commit("a", 1, "t:2"), "it commits as it revokes")

		d.beat()
		a.obey()
		a.beat()
		b.beat()
		require.Equal(t, []string{"t", "t:2"}, []string{a.reads(), b.reads()})
		require.Equal(t, "stale", c.commit("a", 1, "t:2"), "although it is revoking again")
		require.Equal(t, []string{"t", "t:2", "t:1"}, c.converge(a, b, d))
		require.Equal(t, "accepted", c.commit("a", 1, "t"), "it has owned that one all the time")
		require.Equal(t, "stale", c.commit("a", 4, "t"))
		require.Equal(t, "unknown member", c.commit("", -1, "t"))
		require.EqualValues(t, 2, promtest.ToFloat64(c.metrics.rebalances))

		require.NoError(t, b.leave(LeaveEpoch))
		require.NoError(t, d.leave(LeaveEpoch))
		require.Equal(t, []string{"t t:1 t:2"}, c.converge(a))
		require.Equal(t, "stale", c.commit("a", 1, "t:2"), "another member has had it meanwhile")
		require.Equal(t, "unknown member", c.commit("b", 3, "t:2"))
	})
}

func TestTargetsFollowTheTopics(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.consumer("a", "t"), c.consumer("b", "t")
		require.Equal(t, []string{"", ""}, c.converge(a, b))
		c.setTopic("t", 2)
		require.Equal(t, []string{"t", "t:1"}, c.converge(a, b))
		c.setTopic("t", 4)
		require.Equal(t, []string{"t t:2", "t:1 t:3"}, c.converge(a, b))

		before := c.row().Version
		c.setTopic("other", 2)
		c.converge(a, b)
		require.Equal(t, before, c.row().Version)

		c.setTopic("t", 0)
		c.setTopic("t", 2)
		require.Equal(t, "not found", c.commit("a", a.got.Epoch, "t"), "its offset is one of the deleted topic")
		require.Equal(t, []string{"t", "t:1"}, c.converge(a, b))
		require.Equal(t, "accepted", c.commit("a", a.got.Epoch, "t"))

		b.settings.Topics = &[]string{"other", "default"}
		b.isSynced = false
		require.Equal(t, []string{"t t:1", "default other other:1"}, c.converge(a, b))
	})
}

// KF7 and G10.
func TestPatternsMatchReadableTopicsAlsoAtANewLeader(t *testing.T) {
	for name := range assignors {
		inCluster(t, func(t *testing.T, c *cluster) {
			a, b := c.consumer("a"), c.consumer("b")
			for _, k := range []*consumer{a, b} {
				k.settings.Pattern = new("eu.*|us")
				k.settings.Assignor = &name
			}
			narrow := &prefixReader{principal: "a", prefix: "eu"}
			a.settings.Reader = narrow
			b.settings.Reader = &prefixReader{principal: "b", prefix: "u"}
			c.converge(a, b)
			for _, topic := range []string{"eu1", "us", "usa"} {
				c.setTopic(topic, 2)
			}
			require.Equal(t, []string{"eu1 eu1:1", "us us:1"}, c.converge(a, b))
			require.Equal(t, name, c.row().Protocol)

			before := c.row().Version
			c.setTerm(0)
			time.Sleep(time.Hour)
			c.setTerm(2)
			c.linger(consumerSession-time.Second, a)
			c.converge(a, b)
			require.Equal(t, before, c.row().Version)

			narrow.isStale.Store(true)
			a.settings.Reader = &prefixReader{principal: "a", prefix: "none"}
			require.Equal(t, []string{"", "us us:1"}, c.converge(a, b))
		})
	}
}

// G9.
func TestARepeatedHeartbeatShowsWhatTheFirstAttemptHasDone(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.pair()
		require.NoError(t, b.leave(LeaveEpoch))
		require.ErrorIs(t, b.leave(LeaveEpoch), kerr.UnknownMemberID)
		_, err := b.call(Beat{MemberName: b.settings.MemberName, Epoch: LeaveEpoch, IsRepeated: true})
		require.NoError(t, err)

		lost := a.request()
		c.setFate(fate{err: errElsewhere})
		_, err = a.call(lost)
		require.ErrorIs(t, err, errElsewhere)
		c.setFate(fate{})
		c.setTerm(2)
		d := c.consumer("d", "t")
		d.beat()
		lost.IsRepeated = true
		require.NoError(t, a.receive(a.call(lost)))
		require.Equal(t, "t t:1 t:2 t:3", a.reads())
		a.obey()
		a.beat()

		lost.Owned = new(entry.Partitions)
		_, err = a.call(lost)
		require.ErrorIs(t, err, kerr.FencedMemberEpoch, "a later heartbeat has overtaken it")
		require.Equal(t, []string{"t t:1", "t:2 t:3"}, c.converge(a, d))
	})
}

func TestConsumersTimeOut(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.pair()
		require.Equal(t, minInterval, a.got.Interval)
		c.linger(consumerSession-time.Second, a)
		require.Equal(t, maxInterval, a.got.Interval)
		c.requireStored(entry.GroupStable, "a", "b")
		c.linger(time.Second, a)
		require.ErrorIs(t, b.hear(), kerr.UnknownMemberID)
		require.Equal(t, []string{"t t:1 t:2 t:3"}, c.converge(a))

		d := c.consumer("d", "t")
		c.linger(rebalance-time.Second, d, a)
		c.setTerm(2) // the timeout starts again (G3)
		c.linger(rebalance, d, a)
		require.Empty(t, d.reads())
		require.ErrorIs(t, a.hear(), kerr.UnknownMemberID)
		require.Equal(t, []string{"t t:1 t:2 t:3"}, c.converge(d))

		c.linger(rebalance, c.consumer("e", "t"), d)
		c.requireStored(entry.GroupAssigning, "e")
		c.linger(consumerSession)
		c.requireStored(entry.GroupEmpty)
		require.EqualValues(t, 4, promtest.ToFloat64(c.metrics.expired))
	})
}

func TestAStaticConsumerRestartsWithoutARebalance(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.setTopic("t", 2)
		instance := func(id string) *consumer {
			k := c.consumer(id, "t")
			k.settings.InstanceID = "pod"
			return k
		}
		a, b, restarted := instance("a"), c.consumer("b", "t"), instance("z")
		reads := c.converge(a, b)
		epoch := c.generation()
		require.ErrorIs(t, restarted.hear(), kerr.UnreleasedInstanceID)
		require.NoError(t, a.leave(AwayEpoch))
		require.Equal(t, "stale", c.commit("a", epoch, "t"))
		c.setTerm(2)
		c.linger(consumerSession-time.Second, b)
		require.Equal(t, reads, c.converge(restarted, b))
		require.Equal(t, epoch, c.generation())
		require.ErrorIs(t, a.hear(), kerr.FencedInstanceID)

		require.NoError(t, c.leave(MemberName{InstanceID: "pod"}))
		require.Equal(t, []string{"t t:1"}, c.converge(b))
	})
}

func TestOnlyAnEmptyGroupChangesItsType(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("x"))
		a := c.consumer("a")
		require.ErrorIs(t, a.hear(), kerr.GroupIDNotFound)
		require.NoError(t, c.leave(MemberName{ID: "x"}))
		c.converge(a)
		require.EqualValues(t, 3, a.got.Epoch, "it continues the generations (KF6)")
		c.join(newcomer("x")).ends(kerr.InconsistentGroupProtocol)
		require.ErrorIs(t, c.beat("a"), kerr.UnknownMemberID)
		c.sync("a").ends(kerr.UnknownMemberID)

		// A slow step makes the leave and the join share the next one.
		c.setFate(fate{takes: time.Second})
		for _, b := range []Beat{{Epoch: 3, Rack: new("r"), Reader: a.settings.Reader}, {Epoch: LeaveEpoch}} {
			b.ID = "a"
			begin(t, func() (Assigned, error) { return a.call(b) })
		}
		joining := c.join(newcomer("x"))
		time.Sleep(4 * time.Second)
		joining.ends(nil)
		require.Equal(t, entry.ClassicGroup, c.row().Type)
	})
}

func TestARefusedHeartbeatChangesNothing(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.pair()
		before := c.row()
		for i, tc := range []struct {
			want  error
			spoil func(*Beat)
		}{
			{kerr.InvalidRequest, func(b *Beat) { b.ID = "" }},
			{kerr.InvalidRequest, func(b *Beat) { b.Topics = nil }},
			{kerr.InvalidRequest, func(b *Beat) { b.Owned = &a.owned }},
			{kerr.InvalidRequest, func(b *Beat) { *b = Beat{MemberName: a.settings.MemberName, Epoch: AwayEpoch} }},
			{kerr.InvalidRequest, func(b *Beat) { b.Rack = new(strings.Repeat("r", 256)) }},
			{kerr.InvalidRequest, func(b *Beat) { b.MemberName = MemberName{"a", "pod"} }},
			{kerr.UnknownMemberID, func(b *Beat) { b.Epoch = 2 }},
			{kerr.UnsupportedAssignor, func(b *Beat) { b.Assignor = new("sticky") }},
			{kerr.InvalidRegularExpression, func(b *Beat) { b.Pattern = new("a)|(b") }},
			{kerr.InvalidRegularExpression, func(b *Beat) { b.Pattern = new("(too-many-terms){1000}") }},
			{kerr.GroupMaxSizeReached, func(b *Beat) { b.Topics = &[]string{strings.Repeat("t", entry.MaxGroupBytes)} }},
			// The subscription fits, but not with its partition.
			{kerr.GroupMaxSizeReached, func(b *Beat) {
				b.Topics = &[]string{"default", strings.Repeat("t", entry.MaxGroupBytes-before.MemberBytes-160)}
			}},
		} {
			join := c.consumer("d", "t").request()
			tc.spoil(&join)
			_, err := a.call(join)
			require.ErrorIs(t, err, tc.want, i)
		}
		c.setFate(fate{isFull: true})
		require.ErrorIs(t, c.consumer("d", "t").hear(), kerr.GroupMaxSizeReached)
		c.converge(a, b)
		require.Equal(t, before, c.row())

		c.setFate(fate{})
		for i := range maxPatterns + 1 {
			k := c.consumer(fmt.Sprint(i))
			k.settings.Pattern = &k.settings.ID
			require.Equal(t, i < maxPatterns, k.hear() == nil)
		}
	})
}

// G6.
func TestANewEpochDoesNotRewriteSubscriptions(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.setTopic("t", 4)
		a := c.consumer("a", "t", strings.Repeat("n", 10_000))
		c.converge(a)
		c.locked(func() { c.bytes = 0 })
		c.converge(a, c.consumer("b", "t"))
		require.Less(t, c.bytes, 1000)
	})
}
