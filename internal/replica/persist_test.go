package replica_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
)

// catchUpTime keeps a follower down or cut off for the given time under a steady load. It returns how long the
// follower took to catch up once it was back.
func catchUpTime(t *testing.T, down time.Duration, cut bool) (took time.Duration) {
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, func(cfg *replica.Config) { cfg.Heartbeat = 300 * time.Millisecond })
		p := [16]byte{1}
		c.produce(p, 0, "record 0")
		lead := c.leader()
		n := c.others(lead)[0]
		s := c
		if cut {
			s.partition(n)
		} else {
			_ = n.stop()
		}
		next := uint64(1)
		for begin := time.Now(); time.Since(begin) < down; next++ {
			c.produce(p, next, fmt.Sprintf("record %d", next))
			time.Sleep(time.Second)
		}
		back := time.Now()
		if cut {
			s.heal()
		} else {
			n.start()
		}
		n.awaitNext(next)
		took = time.Since(back)
		// Neither stepping down nor closing waits for absent followers.
		for _, x := range c.up() {
			if x != c.leader() {
				_ = x.stop()
			}
		}
		l := c.up()[0]
		begin := time.Now()
		l.await("stepped down", func(v replica.View) bool { return v.State != replica.StateLeader })
		require.Less(t, time.Since(begin), 2*time.Second)
		begin = time.Now()
		require.NoError(t, l.stop())
		require.Less(t, time.Since(begin), time.Second)
	})
	return took
}

// I15: the leader replicates at once to a node that comes back after a minute.
func TestReplicationToANodeThatWasAway(t *testing.T) {
	t.Parallel()
	for name, cut := range map[string]bool{"down": false, "cut off": true} {
		t.Run(name, func(t *testing.T) {
			took := catchUpTime(t, 60*time.Second, cut)
			t.Logf("caught up after %v", took)
			require.Less(t, took, time.Second)
		})
	}
}
