package replica_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/apierr"
)

// bootWithLeader boots three nodes and returns the leader and the others.
func bootWithLeader(t *testing.T) (c *cluster, lead *node, others []*node) {
	c = boot(t, 3, func(cfg *replica.Config) { cfg.Heartbeat = 300 * time.Millisecond })
	c.produce([16]byte{1}, 0, "before")
	c.awaitEqual()
	lead = c.leader()
	return c, lead, c.others(lead)
}

// A leader that no node can connect to keeps leading over its own connections, but clients cannot reach it. It
// transfers leadership (I26), and the next leader keeps it.
func TestALeaderThatOthersCannotConnectToHandsOver(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, old, others := bootWithLeader(t)
		c.blockDials(old, others...)
		begin := time.Now()
		others[0].await("another node leads", func(v replica.View) bool { return v.LeaderID != "" && v.LeaderID != old.id })
		t.Logf("after %v", time.Since(begin))
		require.Less(t, time.Since(begin), 10*time.Second)
		term := others[0].r.View().Term
		c.produce([16]byte{1}, 1, "after")
		time.Sleep(30 * time.Second)
		require.Equal(t, term, others[0].r.View().Term, "one handover is enough")
		c.heal()
		old.awaitNext(2)
	})
}

// Leadership stays where no other node would do better.
func TestALeaderStaysWhereNoOtherWouldDoBetter(t *testing.T) {
	t.Parallel()
	for name, cut := range map[string]func(*cluster, *node, []*node){
		"one follower cannot connect to it": func(c *cluster, lead *node, others []*node) { c.blockDials(lead, others[0]) },
		"only the leader can connect to another": func(c *cluster, _ *node, others []*node) {
			for _, n := range c.up() {
				c.blockDials(n, others...)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c, lead, others := bootWithLeader(t)
				term := lead.r.View().Term
				cut(c, lead, others)
				others[0].await("the follower lists the leader as unreached", func(v replica.View) bool { return slices.Contains(v.Unreached, lead.id) })
				time.Sleep(30 * time.Second)
				require.Equal(t, term, lead.r.View().Term)
				require.True(t, lead.r.View().IsLeader)
				c.heal()
				others[0].await("the follower lists no node as unreached", func(v replica.View) bool { return len(v.Unreached) == 0 })
			})
		})
	}
}

// An operator who cannot connect to the leader asks a follower, which tells the leader in
// its responses.
func TestAFollowerPassesATransferOn(t *testing.T) {
	t.Parallel()
	for name, target := range map[string]func([]*node) string{
		"to any node":     func([]*node) string { return "" },
		"to a named node": func(others []*node) string { return others[1].id },
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c, lead, others := bootWithLeader(t)
				c.blockDials(lead, others[0])
				want := target(others)
				next, err := others[0].r.PassTransfer(context.Background(), want)
				require.NoError(t, err)
				if want != "" {
					require.Equal(t, want, next)
				}
				require.NotEqual(t, lead.id, next)
				term := others[0].r.View().Term // it has heard of the next leader
				time.Sleep(5 * time.Second)
				require.Equal(t, term, others[0].r.View().Term, "the leader transfers only once")
			})
		})
	}
	t.Run("not to a node that is down", func(t *testing.T) {
		testutil.Bubble(t, func(t *testing.T) {
			_, lead, others := bootWithLeader(t)
			_ = others[1].stop()
			_, err := others[0].r.PassTransfer(context.Background(), others[1].id)
			var refused apierr.Failed
			require.ErrorAs(t, err, &refused)
			require.ErrorContains(t, err, lead.id)
			require.True(t, lead.r.View().IsLeader)
		})
	})
}
