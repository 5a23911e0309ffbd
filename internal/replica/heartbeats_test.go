package replica_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
)

// withQuietLeader runs f in virtual time, on a cluster whose leader has become quiet. heartbeats counts the heartbeats
// of all nodes.
func withQuietLeader(t *testing.T, f func(t *testing.T, c *cluster, l *node, heartbeats *atomic.Int64)) {
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *replica.Config) { cfg.Heartbeat = defaults.HeartbeatTimeout })
		defer c.close()
		var heartbeats atomic.Int64
		c.onOpen = func(_ string, r *replica.Replica) { r.OnHeartbeat(func() { heartbeats.Add(1) }) }
		c.boot(3)
		l := c.leader()
		time.Sleep(time.Minute)
		require.Equal(t, 2*defaults.HeartbeatTimeout, l.r.HeartbeatTimeout())
		f(t, c, l, &heartbeats)
	})
}

func TestAQuietLeaderSendsHalfTheHeartbeats(t *testing.T) {
	t.Parallel()
	withQuietLeader(t, func(t *testing.T, c *cluster, l *node, heartbeats *atomic.Int64) {
		const seconds = 20
		perFollowerAndSecond := func(eachSecond func()) float64 {
			before := heartbeats.Load()
			for range seconds {
				eachSecond()
				time.Sleep(time.Second)
			}
			return float64(heartbeats.Load()-before) / 2 / seconds
		}
		term := l.r.View().Term
		require.InDelta(t, 11, perFollowerAndSecond(func() {}), 1)
		require.InDelta(t, 22, perFollowerAndSecond(func() {
			p, err := l.r.Submit(batchOf("a record"))
			require.NoError(t, err)
			_, err = p.Result()
			require.NoError(t, err)
		}), 2)
		for _, f := range c.followers() {
			require.Equal(t, term, f.r.View().Term)
			require.Equal(t, defaults.HeartbeatTimeout, f.r.HeartbeatTimeout())
		}
	})
}

func TestAQuietLeaderThatIsCutOffStepsDownInTime(t *testing.T) {
	t.Parallel()
	withQuietLeader(t, func(t *testing.T, c *cluster, l *node, _ *atomic.Int64) {
		c.partition(l)
		time.Sleep(defaults.HeartbeatTimeout + 20*time.Millisecond)
		synctest.Wait()
		require.False(t, l.r.View().IsLeader)
		require.Equal(t, defaults.HeartbeatTimeout, l.r.HeartbeatTimeout(), "it takes part in the election like any follower")
	})
}

func TestALeaderIsNotQuietWhileAFollowerIsSilent(t *testing.T) {
	t.Parallel()
	withQuietLeader(t, func(t *testing.T, c *cluster, l *node, _ *atomic.Int64) {
		c.partition(c.followers()[0])
		time.Sleep(2 * time.Second)
		require.Equal(t, defaults.HeartbeatTimeout, l.r.HeartbeatTimeout())
		c.heal()
		time.Sleep(time.Minute)
		require.Equal(t, 2*defaults.HeartbeatTimeout, l.r.HeartbeatTimeout())
	})
}

func TestALeaderIsNotQuietDuringATransfer(t *testing.T) {
	t.Parallel()
	withQuietLeader(t, func(t *testing.T, _ *cluster, l *node, _ *atomic.Int64) {
		done := make(chan error, 1)
		go func() { done <- l.r.Transfer(t.Context(), "") }()
		synctest.Wait()
		require.True(t, l.r.View().IsLeader, "the transfer waits for the successor's next answer")
		require.Equal(t, defaults.HeartbeatTimeout, l.r.HeartbeatTimeout())
		require.NoError(t, <-done)
	})
}
