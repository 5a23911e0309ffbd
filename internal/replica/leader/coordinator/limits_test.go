package coordinator

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	promtest "github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
)

func TestARefusedCallChangesNothing(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		half := strings.Repeat("x", entry.MaxGroupBytes/2)
		c.gather(subscribed(newcomer("a"), half))
		proposals := c.proposals
		refused := func(want error, change func(*Join)) {
			t.Helper()
			j := newcomer("b")
			change(&j)
			c.join(j).ends(want)
		}
		refused(kerr.InvalidSessionTimeout, func(j *Join) { j.SessionTimeout = minSession - 1 })
		refused(kerr.InvalidSessionTimeout, func(j *Join) { j.SessionTimeout = maxSession + 1 })
		refused(kerr.InconsistentGroupProtocol, func(j *Join) { j.Protocols = nil })
		refused(kerr.InvalidRequest, func(j *Join) { j.Protocols = slices.Repeat(j.Protocols, maxProtocols+1) })
		refused(kerr.InvalidRequest, func(j *Join) { j.InstanceID = half[:maxNameBytes+1] })
		refused(kerr.UnknownMemberID, func(j *Join) { j.ID = "" })
		refused(kerr.GroupMaxSizeReached, func(j *Join) { j.Protocols[0].Metadata = half })
		c.send(Sync{Member: MemberName{ID: "a"}, Generation: 1, Assignments: map[string]string{"a": half}}).ends(kerr.GroupMaxSizeReached)
		require.Equal(t, proposals, c.proposals)
		c.sync("a").ends(nil)
	})
}

func TestMembersThatComeTogetherShareAnEntryUpToTheLimit(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.setFate(fate{takes: time.Second})
		for i := range entry.MaxMembers {
			c.join(newcomer(strconv.Itoa(i)))
		}
		late := c.join(newcomer("late"))
		c.pass(2 * time.Second)
		late.ends(kerr.GroupMaxSizeReached)
		require.Len(t, c.row().Members, entry.MaxMembers)
		require.Equal(t, 2, c.proposals)
	})
}

func TestTheClustersLimitRefusesOnlyTheMemberThatExceedsIt(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"))
		c.locked(func() {
			c.fateOf = func(change entry.GroupChange) fate {
				return fate{takes: time.Millisecond, isFull: slices.Contains(idsOf(change.Put), "large")}
			}
		})
		c.join(newcomer("b"))
		large := c.join(newcomer("large"))
		c.join(newcomer("c"))
		c.pass(time.Second)
		large.ends(kerr.GroupMaxSizeReached)
		c.requireStored(entry.GroupPreparing, "a", "b", "c")
		for range session / time.Second {
			c.join(newcomer("large"))
			c.pass(time.Second)
		}
		c.requireStored(entry.GroupCompleting, "b", "c") // the retries have not kept a alive
	})
}

// G5.
func TestWaitingCallsHaveBoundedMemory(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.setFate(fate{takes: time.Second})
		c.join(newcomer("a"))
		large := subscribed(newcomer("b"), strings.Repeat("x", 1<<20))
		ctx, cancel := context.WithCancel(t.Context())
		for range maxRequestBytes >> 20 {
			begin(t, func() (Joined, error) { return c.Join(ctx, "g", large) })
		}
		c.join(large).ends(errBusy)
		large.Creator = 7
		c.join(large).waits()
		cancel()
		c.pass(time.Millisecond)
		require.Len(t, c.tenure.Load().runners["g"].queue, 1)
		require.Less(t, c.requests.used, 2<<20)
	})
}

// G5.
func TestBeyondTheLimitOfInvitationsMembersJoinAtOnce(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		for i := range maxInvited {
			_, err := c.Join(t.Context(), strconv.Itoa(i%100), invitee(strconv.Itoa(i)))
			require.ErrorIs(t, err, kerr.MemberIDRequired)
		}
		c.pass(time.Second)
		c.join(invitee("a")).ends(nil)
		c.pass(session)
		require.Empty(t, c.tenure.Load().runners)
		c.join(invitee("b")).ends(kerr.MemberIDRequired)
	})
}

// G6.
func TestTheLogGrowsLinearlyWithTheMembers(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		const members, subscription = 200, 1000
		var joins []Join
		for i := range members {
			j := subscribed(newcomer(strconv.Itoa(i)), strings.Repeat("x", subscription))
			j.SessionTimeout += time.Duration(i) * time.Millisecond // each expires in an entry of its own
			joins = append(joins, j)
		}
		c.settle(joins...)
		c.pass(2 * session)
		c.requireStored(entry.GroupEmpty)
		require.Greater(t, c.proposals, 2*members)
		require.Less(t, c.bytes, members*(subscription+250))
	})
}

// G6.
func TestHeartbeatsWriteNothingAndAnEmptyGroupCostsNothing(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		figures := func() []float64 {
			m := c.metrics
			return []float64{
				promtest.ToFloat64(m.groups), promtest.ToFloat64(m.rebalancing), promtest.ToFloat64(m.members),
				promtest.ToFloat64(m.rebalances), promtest.ToFloat64(m.expired),
			}
		}
		c.settle(newcomer("a"), newcomer("b"))
		proposals := c.proposals
		c.pass(3*rebalance, "a", "b")
		require.Equal(t, proposals, c.proposals)
		require.Equal(t, []float64{1, 0, 2, 2, 0}, figures())
		c.setTerm(0)
		require.Equal(t, []float64{0, 0, 0, 2, 0}, figures())
		c.setTerm(2)
		c.pass(session, "a")
		require.Equal(t, []float64{1, 1, 1, 3, 1}, figures())
		c.pass(session)
		require.Equal(t, []float64{0, 0, 0, 3, 2}, figures())

		require.Empty(t, c.tenure.Load().runners)
		calls := c.proposals + c.confirmCalls
		c.pass(time.Hour)
		require.Equal(t, calls, c.proposals+c.confirmCalls)
	})
}
