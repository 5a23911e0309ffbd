package raftnet

import (
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/testutil"
)

// throttledConn reads at most rate bytes a second. If it is buffered, it takes what the sender writes at once,
// as a kernel does.
type throttledConn struct {
	net.Conn
	rate     *atomic.Int64
	buffered bool
	delay    time.Duration
}

func (c *throttledConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 16<<10)])
	c.delay += time.Duration(n) * time.Second / time.Duration(c.rate.Load())
	if !c.buffered {
		c.sleep()
	}
	return n, err
}

func (c *throttledConn) Write(b []byte) (int, error) {
	c.sleep()
	return c.Conn.Write(b)
}

// SetWriteDeadline does nothing, because the delay in Write simulates time spent on reading.
func (c *throttledConn) SetWriteDeadline(time.Time) error { return nil }

func (c *throttledConn) sleep() {
	delay := c.delay
	c.delay = 0
	time.Sleep(delay)
}

// newThrottledPair returns a leader with that many entries of 1 MB, behind a link of that rate.
func newThrottledPair(t *testing.T, entries int, rate *atomic.Int64, buffered bool) (l *laggingPair) {
	l = newLaggingPair(t, entries, func(far net.Conn) {
		l.follower.Accept(&throttledConn{Conn: far, rate: rate, buffered: buffered}, identity.NameOf(leaderID))
	})
	l.leader.opt.MaxBytes, l.follower.opt.MaxBytes = maxAppendBytes, 1<<40 // the follower reads and writes in turn
	data := make([]byte, 1e6)
	for _, e := range l.log {
		e.Data = data
	}
	end := time.Now().Add(time.Hour)
	l.leader.opt.HasToReplicate = func(string, uint64) bool { return time.Now().Before(end) }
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
				l, begun := newThrottledPair(t, entries, &rate, buffered), time.Now()
				l.replicate(t, 0, entries)
				transferTime := entries * 1e6 * time.Second / time.Duration(perSecond)
				require.Less(t, time.Since(begun), transferTime*3/2, "at %d bytes a second", perSecond)
			})
		}
	}
}

// A link that is fast again gets the short timeout back, so the leader notices a broken connection soon.
func TestAFastLinkHasNoExtraTime(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var rate atomic.Int64
		rate.Store(400e3)
		l := newThrottledPair(t, 12, &rate, false)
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

func TestALargestEntryIsSentOnceOnALinkThatCarriesFullRequests(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var rate atomic.Int64
		rate.Store(3e6)
		l, begun := newThrottledPair(t, 1, &rate, true), time.Now()
		l.log[len(l.log)-1].Data = make([]byte, 15e6)
		l.replicate(t, 0, 1)
		require.InDelta(t, 5*time.Second, time.Since(begun), float64(time.Second/2))
	})
}
