package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

func TestASecondMemberJoinsAndLeaves(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"))
		b := c.join(newcomer("b")).waits()
		require.ErrorIs(t, c.beat("a"), kerr.RebalanceInProgress)
		c.sync("a").ends(kerr.RebalanceInProgress)
		require.Equal(t, []string{"a", "b"}, idsOf(c.join(again("a")).ends(nil).Members))
		require.Equal(t, Joined{Generation: 2, Protocol: "range", Leader: "a"}, b.ends(nil))

		require.NoError(t, c.beat("b"))
		require.ErrorIs(t, c.Heartbeat(t.Context(), "g", MemberName{ID: "a"}, 1), kerr.IllegalGeneration)
		assigned := c.sync("b").waits()
		c.sync("a").ends(nil)
		require.Equal(t, Synced{"consumer", "range", "for b"}, assigned.ends(nil))

		require.NoError(t, c.leave(MemberName{ID: "a"}))
		require.ErrorIs(t, c.leave(MemberName{ID: "a"}), kerr.UnknownMemberID)
		require.ErrorIs(t, c.beat("a"), kerr.UnknownMemberID)
		c.join(again("a")).ends(kerr.UnknownMemberID)
		require.Equal(t, "b", c.join(again("b")).ends(nil).Leader)
		require.NoError(t, c.leave(MemberName{ID: "b"}))
		c.requireStored(entry.GroupEmpty)
		require.EqualValues(t, 5, c.join(newcomer("c", "other")).ends(nil).Generation)
	})
}

func TestARebalanceWaitsForInvitedMembers(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		for _, id := range []string{"a", "b", "b", "leaves", "vanishes"} {
			c.join(invitee(id)).ends(kerr.MemberIDRequired)
		}
		require.Zero(t, c.proposals)
		a := c.join(again("a"))
		c.join(again("b"))
		require.NoError(t, c.leave(MemberName{ID: "leaves"}))
		c.join(again("leaves")).ends(kerr.UnknownMemberID)
		a.waits()
		c.pass(session)
		require.Equal(t, []string{"a", "b"}, idsOf(a.ends(nil).Members))
		c.join(again("vanishes")).ends(kerr.UnknownMemberID)
	})
}

func TestMembersVoteOnTheirCommonProtocols(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a", "x", "y"), newcomer("b", "z", "y", "x"), newcomer("c", "z", "y", "x"))
		require.Equal(t, "y", c.row().Protocol)
		c.join(newcomer("d", "z")).ends(kerr.InconsistentGroupProtocol)
		c.join(again("stranger", "z")).ends(kerr.InconsistentGroupProtocol)
		worker := newcomer("d", "y")
		worker.ProtocolType = "connect"
		c.join(worker).ends(kerr.InconsistentGroupProtocol)
		c.send(Sync{Member: MemberName{ID: "b"}, Generation: 2, Protocol: "x"}).ends(kerr.InconsistentGroupProtocol)
		c.requireStored(entry.GroupStable, "a", "b", "c")
	})
}

func TestOnlyTheLeaderOrAChangeRebalancesAStableGroup(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"), newcomer("b"))
		require.EqualValues(t, 2, c.join(again("b")).ends(nil).Generation)
		c.requireStored(entry.GroupStable, "a", "b")

		// This is the second round of a cooperative rebalance.
		revoked := subscribed(again("b"), "owns less")
		c.join(revoked).waits()
		require.Equal(t, revoked.Protocols, c.join(again("a")).ends(nil).Members[1].Protocols)
		require.Len(t, c.join(again("a")).ends(nil).Members, 2, "the leader has lost its response")
		c.send(Sync{Member: MemberName{ID: "a"}, Generation: 3, Assignments: map[string]string{"stranger": "x"}}).ends(nil)
		require.Empty(t, c.sync("b").ends(nil).Assignment, "an old assignment does not return")

		c.join(again("a")).waits()
		c.requireStored(entry.GroupPreparing, "a", "b")
	})
}

func TestASessionEndsWithoutHeartbeats(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"), newcomer("b"))
		c.pass(session-time.Millisecond, "a")
		c.requireStored(entry.GroupStable, "a", "b")
		c.pass(time.Millisecond)
		c.requireStored(entry.GroupPreparing, "a")
	})
}

func TestTheRebalanceTimeoutRemovesOnlyDynamicMembers(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"), static("b"))
		joined := c.join(newcomer("c"))
		c.pass(rebalance-time.Second, "a", "b")
		joined.waits() // for longer than its session
		c.pass(time.Second)
		require.Equal(t, "c", joined.ends(nil).Leader)
		c.requireStored(entry.GroupCompleting, "b", "c")
		c.pass(session, "c")
		c.requireStored(entry.GroupPreparing, "c")
	})
}

func TestAbsentStaticMembersGetNoGeneration(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(static("a"), newcomer("b"))
		require.NoError(t, c.leave(MemberName{ID: "b"}))
		c.pass(3*rebalance, "a")
		c.requireStored(entry.GroupPreparing, "a")
		require.EqualValues(t, 3, c.join(static("a2")).ends(nil).Generation)
	})
}

func TestALeaderThatNeverAssignsIsRemoved(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.gather(newcomer("a"), newcomer("b"))
		c.setTerm(2)
		b := c.sync("b")
		c.pass(rebalance, "a")
		b.ends(kerr.RebalanceInProgress)
		c.requireStored(entry.GroupPreparing, "b")
	})
}

func TestAMemberThatNeverSyncsIsRemoved(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.gather(newcomer("a"), newcomer("b"))
		c.sync("a").ends(nil)
		c.pass(rebalance, "a", "b")
		c.requireStored(entry.GroupPreparing, "a")
	})
}

func TestAStaticMemberRestartsWithoutARebalance(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(static("a1"), static("b1"))
		require.Equal(t, Joined{Generation: 2, Protocol: "range", Leader: "a1"}, c.join(static("b2")).ends(nil))
		require.Equal(t, "for b1", c.sync("b2").ends(nil).Assignment)

		fenced := MemberName{"b1", "b"}
		require.ErrorIs(t, c.Heartbeat(t.Context(), "g", fenced, 2), kerr.FencedInstanceID)
		require.ErrorIs(t, c.leave(fenced), kerr.FencedInstanceID)
		c.send(Sync{Member: fenced, Generation: 2}).ends(kerr.FencedInstanceID)
		old := static("b1")
		old.IsNew = false
		c.join(old).ends(kerr.FencedInstanceID)
		c.requireStored(entry.GroupStable, "a1", "b2")

		require.ErrorIs(t, c.leave(MemberName{InstanceID: "x"}), kerr.UnknownMemberID)
		require.NoError(t, c.leave(MemberName{InstanceID: "b"}))
		c.requireStored(entry.GroupPreparing, "a1")
	})
}

func TestARestartedStaticLeaderDoesNotAssign(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(static("a1"), static("b1"))
		for range 2 { // a proxy repeats the call
			joined := c.join(static("a2")).ends(nil)
			require.True(t, joined.SkipAssignment)
			require.Equal(t, "a2", joined.Leader)
			require.Equal(t, []string{"a2", "b1"}, idsOf(joined.Members))
		}
		older := static("a3")
		older.CanSkipAssignment = false
		for _, leader := range []string{"a2", formerLeader} {
			require.Equal(t, Joined{Generation: 2, Protocol: "range", Leader: leader}, c.join(older).ends(nil))
		}
		require.Equal(t, "for a1", c.sync("a3").ends(nil).Assignment)
	})
}

func TestAReplacementDuringARebalanceFencesTheWaitingCall(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.gather(static("a1"), static("b1"))
		first := c.sync("b1")
		second := c.join(static("b2")).waits()
		first.ends(kerr.FencedInstanceID)
		c.join(static("b3")).waits()
		second.ends(kerr.FencedInstanceID)
		c.requireStored(entry.GroupPreparing, "a1", "b3")
	})
}

func TestAReplacementThatChangesTheProtocolRebalances(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(static("a1"))
		j := static("a2")
		j.Protocols = again("", "sticky", "range").Protocols
		joined := c.join(j).ends(nil)
		require.Equal(t, "sticky", joined.Protocol)
		require.EqualValues(t, 2, joined.Generation)
	})
}
