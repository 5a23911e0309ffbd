package raftnet

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/replica/identity"
)

// narrowConn reads at most rate bytes a second. If it is buffered, it takes what the sender writes at once,
// as a kernel does.
type narrowConn struct {
	net.Conn
	rate     *atomic.Int64
	buffered bool
	owed     time.Duration
}

func (c *narrowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 16<<10)])
	if c.owed += time.Duration(n) * time.Second / time.Duration(c.rate.Load()); !c.buffered {
		c.pay()
	}
	return n, err
}

func (c *narrowConn) Write(b []byte) (int, error) {
	c.pay()
	return c.Conn.Write(b)
}

// SetWriteDeadline does nothing, because the delay in Write simulates time spent on reading.
func (c *narrowConn) SetWriteDeadline(time.Time) error { return nil }

func (c *narrowConn) pay() {
	owed := c.owed
	c.owed = 0
	time.Sleep(owed)
}

// newNarrow returns a leader with that many entries of 1 MB, behind a link of that rate.
func newNarrow(t *testing.T, entries int, rate *atomic.Int64, buffered bool) (l *lagging) {
	l = newLagging(t, entries, func(far net.Conn) {
		l.follower.Accept(&narrowConn{Conn: far, rate: rate, buffered: buffered}, identity.NameOf(leaderID))
	})
	l.leader.opt.Planted.MaxBytes, l.follower.opt.Planted.MaxBytes = maxAppendBytes, 1<<40 // the follower reads and writes in turn
	data := make([]byte, 1e6)
	for _, e := range l.log {
		e.Data = data
	}
	end := time.Now().Add(time.Hour)
	l.leader.opt.Replicates = func(string, uint64) bool { return time.Now().Before(end) }
	return l
}

// I33.
func TestAFollowerCatchesUpOnASlowLink(t *testing.T) {
	for _, buffered := range []bool{false, true} {
		for _, perSecond := range []int64{1500e3, 400e3, 70e3} {
			testutil.Bubble(t, func(t *testing.T) {
				const entries = 24
				var rate atomic.Int64
				rate.Store(perSecond)
				l, begun := newNarrow(t, entries, &rate, buffered), time.Now()
				l.replicate(t, 0, entries)
				alone := entries * 1e6 * time.Second / time.Duration(perSecond)
				require.Less(t, time.Since(begun), alone*3/2, "at %d bytes a second", perSecond)
			})
		}
	}
}

// A link that is fast again gets the short timeout back, so the leader notices a broken connection soon.
func TestAFastLinkHasNoExtraTime(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var rate atomic.Int64
		rate.Store(400e3)
		l := newNarrow(t, 12, &rate, false)
		l.replicate(t, 0, 4)
		rate.Store(100e6)
		l.replicate(t, 4, 8)

		var requests int
		l.mu.Lock()
		l.fault = func(raft.RPC, *raft.AppendEntriesRequest) bool { requests++; return requests == 1 }
		l.mu.Unlock()
		begun := time.Now()
		l.replicate(t, 8, 12)
		require.InDelta(t, rpcTimeout, time.Since(begun), float64(time.Second/2))
	})
}
