package raftnet

import (
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

const (
	// minExtraPerMiB and maxExtraPerMiB bound the time that a request to a slow peer gets for each MiB, besides
	// rpcTimeout. So a link has to carry about 64 KiB a second.
	minExtraPerMiB = time.Second
	maxExtraPerMiB = 16 * time.Second
	// fastPerMiB is the time per MiB at which a full request takes half of rpcTimeout.
	fastPerMiB = rpcTimeout / 2 / (maxAppendBytes >> 20)
	// largeBytes is the size from which the duration of a request says something about the link.
	largeBytes = 64 << 10
)

// slowLinks gives large requests more time on links that need it (I33).
//
// With a fixed timeout, a full request on a slow link would fail again and again. A long timeout for all links would
// delay the retry after a broken connection. So each timeout of a large request doubles its peer's extra time, and a
// fast response to a large request resets that time to zero. Writes alone do not show progress: the kernel buffers
// megabytes.
type slowLinks struct {
	mu     sync.Mutex
	perMiB map[string]time.Duration // by peer id; guarded by mu
}

// extra returns the time that a request to the peer gets for each MiB. It is 0 unless the link is slow.
func (l *slowLinks) extra(peer string) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.perMiB[peer]
}

// set stores the peer's extra time per MiB. 0 means that the link is not slow.
func (l *slowLinks) set(peer string, perMiB time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.perMiB == nil {
		l.perMiB = make(map[string]time.Duration)
	}
	l.perMiB[peer] = perMiB
	if perMiB == 0 {
		delete(l.perMiB, peer)
	}
}

// timeFor returns how long n bytes take at the given time per MiB.
func timeFor(n int64, perMiB time.Duration) time.Duration {
	return perMiB / (1 << 10) * time.Duration(n>>10)
}

// timedConn is a dialled connection whose deadline grows with the request. The library begins each RPC
// with SetDeadline.
type timedConn struct {
	net.Conn
	t    *Transport
	peer string

	mu  sync.Mutex
	rpc timedRPC // guarded by mu
}

// timedRPC is the request in progress on a timedConn. It is zero if none is timed.
type timedRPC struct {
	begun, deadline time.Time
	perMiB          time.Duration
	sent            int64
}

// SetDeadline begins a request, unless deadline is zero.
func (c *timedConn) SetDeadline(deadline time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rpc = timedRPC{begun: time.Now(), deadline: deadline, perMiB: c.t.slow.extra(c.peer)}
	return c.Conn.SetDeadline(deadline)
}

// Write moves the deadline by the extra time of b, and sends b.
func (c *timedConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	c.rpc.sent += int64(len(b))
	rpc := c.rpc
	c.mu.Unlock()
	var deadline time.Time
	switch {
	case rpc.deadline.IsZero():
	case rpc.deadline.Sub(rpc.begun) > stallTimeout: // a large checkpoint: the library would wait up to hours for a dead peer
		deadline = time.Now().Add(stallTimeout + timeFor(rpc.sent, loadPerMiB))
	case rpc.perMiB > 0:
		deadline = rpc.deadline.Add(timeFor(rpc.sent, rpc.perMiB))
	case rpc.sent > maxAppendBytes: // one large entry: a link that carries full requests in time must carry it too
		deadline = rpc.deadline.Add(timeFor(rpc.sent-maxAppendBytes, 2*fastPerMiB))
	}
	if !deadline.IsZero() {
		if err := c.Conn.SetDeadline(deadline); err != nil {
			return 0, err
		}
	}
	n, err := c.Conn.Write(b)
	if err != nil {
		c.finishRPC(err)
	}
	return n, err
}

// Read reads the response.
func (c *timedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.finishRPC(err)
	return n, err
}

// finishRPC ends the timing of a request that has failed with err or got its response, and adjusts the peer's
// extra time.
func (c *timedConn) finishRPC(err error) {
	c.mu.Lock()
	rpc := c.rpc
	c.rpc = timedRPC{}
	c.mu.Unlock()
	switch {
	case rpc.deadline.IsZero() || rpc.sent < largeBytes:
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.t.slow.set(c.peer, min(max(2*rpc.perMiB, minExtraPerMiB), maxExtraPerMiB))
		c.t.opt.Logger.Warn("a large request to a node timed out, so the next gets more time: check the network and the node's disk",
			"peer", c.peer, "bytes", rpc.sent, "after", time.Since(rpc.begun).Round(time.Millisecond))
	case err == nil && rpc.perMiB > 0 && time.Since(rpc.begun) < timeFor(rpc.sent, fastPerMiB):
		c.t.slow.set(c.peer, 0)
	}
}
