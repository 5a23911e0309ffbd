package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

// KF7, G3.
func TestANewLeaderGivesEachMemberAFullSession(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"), newcomer("b"))
		c.pass(session - time.Second)
		c.setTerm(0)
		require.ErrorIs(t, c.beat("a"), errElsewhere)
		c.pass(time.Minute)
		c.setTerm(2)
		c.pass(session - time.Second)
		require.NoError(t, c.beat("a"))
		require.Equal(t, "for b", c.sync("b").ends(nil).Assignment)
		require.EqualValues(t, 2, c.generation())

		c.setTerm(3)
		c.pass(session)
		c.requireStored(entry.GroupEmpty)
	})
}

// G3.
func TestAGroupDoesNotWaitASessionForAClientThatHasANewID(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		from := func(host string, j Join) Join {
			j.ClientID, j.ClientHost = "app", host
			j.SessionTimeout, j.RebalanceTimeout = 45*time.Second, 5*time.Minute
			return j
		}
		c.settle(from("x", newcomer("old")), from("x", newcomer("alive")), from("y", newcomer("other")))
		c.setTerm(2)
		joined := c.join(from("x", newcomer("new")))
		c.pass(14 * time.Second)
		c.requireStored(entry.GroupPreparing, "alive", "new", "old", "other")
		c.pass(16*time.Second, "alive")
		c.requireStored(entry.GroupPreparing, "alive", "new", "other")
		c.join(from("x", again("alive")))
		c.join(from("y", again("other")))
		joined.ends(nil)
	})
}

func TestARebalanceContinuesAtTheNextLeader(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"))
		c.join(invitee("b")).ends(kerr.MemberIDRequired)
		b := c.join(again("b"))
		c.setTerm(2)
		b.ends(errElsewhere)
		b = c.join(again("b")).waits()
		require.ErrorIs(t, c.beat("a"), kerr.RebalanceInProgress)
		c.join(again("a")).ends(nil)
		b.ends(nil)

		assigned := c.sync("b")
		c.setTerm(3)
		assigned.ends(errElsewhere)
		assigned = c.sync("b").waits()
		c.sync("a").ends(nil)
		require.Equal(t, "for b", assigned.ends(nil).Assignment)
		require.EqualValues(t, 2, c.generation())
	})
}

// G2.
func TestALeaderThatIsCutOffNeitherExpelsNorReassures(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"), newcomer("b"))
		proposals := c.proposals
		c.locked(func() { c.isCutOff = true })
		require.ErrorIs(t, c.beat("a"), errElsewhere)
		require.ErrorIs(t, c.beat("joined elsewhere"), errElsewhere)
		c.join(again("b")).ends(errElsewhere)
		c.sync("b").ends(errElsewhere)
		c.pass(5 * session)
		require.Equal(t, proposals, c.proposals)
	})
}

// G3.
func TestAPausedLeaderExpelsNobody(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"))
		tenure := c.tenure.Load()
		tenure.runners["g"].stopTimer() // a paused process runs no timers
		c.pass(2 * session)
		tenure.submit("g")
		c.pass(time.Second)
		require.NoError(t, c.beat("a"))
	})
}

func TestAFailedHandoverFindsTheEntryThatWasInFlight(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.setFate(fate{takes: time.Second})
		a := c.join(newcomer("a"))
		c.setTerm(0)
		a.ends(errElsewhere)
		c.setTerm(1)
		c.pass(time.Second)
		c.requireStored(entry.GroupCompleting, "a")
		c.pass(session + time.Second)
		c.requireStored(entry.GroupEmpty)
	})
}

func TestARepeatedJoinAddsOneMember(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.setFate(fate{err: errElsewhere})
		c.join(newcomer("a")).ends(errElsewhere)
		c.setFate(fate{})
		require.EqualValues(t, 1, c.join(newcomer("a")).ends(nil).Generation)
		first := c.join(newcomer("b"))
		c.join(newcomer("b")).waits()
		first.ends(kerr.RebalanceInProgress)
		c.requireStored(entry.GroupPreparing, "a", "b")
	})
}

func TestAStableGroupWorksOnAFullDisk(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"), newcomer("b"))
		c.setFate(fate{isLost: true, err: errDiskFull})
		c.join(newcomer("c")).ends(errDiskFull)
		proposals := c.proposals
		c.pass(5*session, "a")
		require.NoError(t, c.beat("a"))
		require.Equal(t, proposals+5, c.proposals, "one attempt to expel b in each session")
		c.setFate(fate{})
		c.pass(session, "a")
		c.requireStored(entry.GroupPreparing, "a")
	})
}

// G1, G3, G4.
func TestASlowCommitDelaysOnlyItsGroupAndExpelsNobody(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"), static("b1"))
		c.setFate(fate{takes: 2 * session})
		b := c.join(static("b2")).waits()
		c.setFate(fate{})
		c.joinGroup("other", newcomer("x")).ends(nil)
		require.NoError(t, c.beat("a"))
		b.ends(nil)
		c.pass(session - time.Second)
		c.requireStored(entry.GroupStable, "a", "b2")
	})
}

func TestAnEmptyGroupIsDeletedDuringAJoin(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"))
		require.NoError(t, c.leave(MemberName{ID: "a"}))
		c.join(invitee("b")).ends(kerr.MemberIDRequired)
		c.setFate(fate{takes: time.Second})
		b := c.join(again("b"))
		c.setFate(fate{})
		for data := range (entry.GroupDeletion{Name: "g", Version: c.row().Version, WithGroup: true}).Entries {
			c.apply(data)
		}
		c.pass(time.Second)
		b.ends(errElsewhere)
		require.EqualValues(t, 1, c.join(again("b")).ends(nil).Generation)
	})
}
