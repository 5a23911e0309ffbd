package replica_test

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
)

// narrowConn passes only small messages, such as heartbeats, while it is narrow.
type narrowConn struct {
	net.Conn
	isNarrow *atomic.Bool
}

func (c narrowConn) Write(p []byte) (int, error) {
	if len(p) > 400 && c.isNarrow.Load() {
		time.Sleep(time.Second)
		_ = c.Close()
	}
	return c.Conn.Write(p)
}

func TestTheLeaderKeepsItsLogForAnInstallWithinLimits(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		segments int
		pause    time.Duration
		isKept   bool
	}{
		"slow": {10, 40 * time.Second, true}, "stuck": {10, 80 * time.Second, false}, "too far behind": {22, 20 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				var isNarrow atomic.Bool
				c, w := bootPacked(t, 1, nil), written{}
				c.wrap = func(_, _ string, conn net.Conn) net.Conn { return narrowConn{conn, &isNarrow} }
				w.write(c, 5, manyTopics()...)
				time.Sleep(70 * time.Second)
				l, joiner := c.leader().r, c.startBound(nodeID(2), testCluster)
				base := l.Log().Start()
				require.Positive(t, base.Index)
				isNarrow.Store(true)
				require.NoError(t, l.AddNonvoter(t.Context(), joiner.id))
				time.Sleep(time.Second)
				for l.Stats().Segments < tc.segments && l.Log().Start() == base {
					w.write(c, 1, manyTopics()[:24]...)
					time.Sleep(100 * time.Millisecond)
				}
				time.Sleep(tc.pause)
				require.Equal(t, tc.isKept, l.Log().Start() == base)
				isNarrow.Store(false)
				time.Sleep(90 * time.Second)
				w.requireOn(c, "t0", 0)
				require.LessOrEqual(t, l.Stats().Segments, 2)
			})
		})
	}
}

// The oldest records of a long log always expire within the hour. That must not put off the others.
func TestMigrationBeginsThoughTheOldestRecordsExpireSoon(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := bootPacked(t, 1, func(cfg *replica.Config) {
			cfg.FirstFormat, cfg.Retain.Age = entry.FormatLog, 24*time.Hour
			cfg.Clock = func() time.Time { return time.Now().Add(23*time.Hour + 30*time.Minute) }
		})
		l := c.leader().r
		require.NoError(t, l.SwitchTo(entry.FormatTopics))
		written{}.write(c, 10, manyTopics()...)
		require.NoError(t, l.Upgrade(t.Context()))
		time.Sleep(20 * time.Second)
		require.Equal(t, l.Stats().Next, l.Topics().View().Packed)
	})
}
