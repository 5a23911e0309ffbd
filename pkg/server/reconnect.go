package server

import (
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A client that balances by itself asks for the servers only when a connection breaks. So when leadership has
// moved, the former leader makes its clients reconnect: it sends them an HTTP/2 GOAWAY that names the highest
// possible stream. The client continues its open streams, opens new ones on another connection, and closes
// this one after its last stream. gRPC sends the same frame at the end of a connection's age, but offers no
// way to ask for it: GracefulStop affects all connections at once, and MaxConnectionAge is set before there
// are any. So this file writes the frame between two of gRPC's own.

const (
	// goAwayDelay is how long another node must have led before this node sends GOAWAYs. If this node regains
	// leadership meanwhile, it sends none. After this time all followers know the leader, so a client may ask any
	// node.
	goAwayDelay = 250 * time.Millisecond
	// goAwayInterval is the pause between the GOAWAYs for two clients, since each client then makes handshakes with
	// several nodes.
	goAwayInterval = 2 * time.Millisecond
)

// clients holds the connections of clients, which must reconnect when another node leads.
type clients struct {
	mu  sync.Mutex
	all map[*clientConn]bool // true if it was open while this node led or knew no leader; guarded by mu
}

// trackClient registers a client's new connection, and wraps it for gRPC.
func (s *Server) trackClient(conn net.Conn) net.Conn {
	c := &s.clients
	cc := &clientConn{Conn: conn, registry: c}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all == nil {
		c.all = make(map[*clientConn]bool)
	}
	leader := s.replica.View().LeaderID // under mu, so that markAll cannot run in between
	c.all[cc] = leader == "" || leader == s.cfg.NodeID
	return cc
}

func (c *clients) remove(cc *clientConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.all, cc)
}

// markAll marks all connections as having to reconnect once another node leads. It is called while this node leads,
// because the clients then produce here.
func (c *clients) markAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for cc := range c.all {
		c.all[cc] = true
	}
}

// popMarked removes and returns a connection whose client must reconnect, or nil if there is none.
func (c *clients) popMarked() *clientConn {
	c.mu.Lock()
	defer c.mu.Unlock()
	for cc, due := range c.all {
		if due {
			delete(c.all, cc)
			return cc
		}
	}
	return nil
}

// followLeader makes clients reconnect after another node has become leader, one at a time and in no
// particular order. It runs until done is closed.
func (s *Server) followLeader(done <-chan struct{}) {
	var senders sync.WaitGroup // ends with the connections, which gRPC closes before done is closed
	defer senders.Wait()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	moved := false // true while the timer for the GOAWAYs runs
	sent := 0
	for {
		changed := s.replica.Changes()
		v := s.replica.View()
		switch {
		case v.LeaderID == s.cfg.NodeID:
			s.clients.markAll()
			moved = false
		case v.LeaderID == "":
			moved = false
		case !moved:
			moved = true
			timer.Reset(goAwayDelay)
		}
		if !moved {
			timer.Stop()
		}
		select {
		case <-changed:
		case <-timer.C:
			if cc := s.clients.popMarked(); cc != nil {
				sent++
				senders.Go(cc.requestGoAway)
				timer.Reset(goAwayInterval)
			} else if sent > 0 {
				s.logger.Info("this node makes its clients reconnect, because leadership has moved", "leader", v.LeaderID, "clients", sent)
				sent = 0
			}
		case <-done:
			return
		}
	}
}

// clientConn is a client's connection as gRPC writes to it.
type clientConn struct {
	net.Conn
	registry      *clients
	goAwayPending atomic.Bool // a GOAWAY is waiting to be sent

	mu     sync.Mutex   // held over a write
	frames frameTracker // tracks the written frames; guarded by mu
}

func (c *clientConn) Close() error {
	c.registry.remove(c)
	return c.Conn.Close()
}

func (c *clientConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	n, err := c.write(b)
	c.mu.Unlock()
	if err == nil {
		c.trySendGoAway() // requestGoAway may have been called while mu was held
	}
	return n, err
}

// write writes b. If a GOAWAY is wanted, it goes before the first frame that begins in b. mu is held.
func (c *clientConn) write(b []byte) (n int, err error) {
	if c.goAwayPending.Load() {
		if n = c.frames.remainingInFrame(b); n < len(b) {
			if n, err = c.writeThrough(b[:n]); err == nil {
				err = c.writeGoAway()
			}
			if err != nil {
				return n, err
			}
		} else {
			n = 0
		}
	}
	more, err := c.writeThrough(b[n:])
	return n + more, err
}

func (c *clientConn) writeThrough(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	n, err := c.Conn.Write(b)
	c.frames.advance(b[:n])
	return n, err
}

// requestGoAway tells the client to reconnect. It may wait for the client to read.
func (c *clientConn) requestGoAway() {
	c.goAwayPending.Store(true)
	c.trySendGoAway()
}

// trySendGoAway sends the GOAWAY if one is wanted. If a write is under way or has ended within a frame, that write or
// the next one sends it instead.
func (c *clientConn) trySendGoAway() {
	for c.goAwayPending.Load() && c.mu.TryLock() {
		between := c.frames.isBetweenFrames()
		if between {
			_ = c.writeGoAway() // gRPC's next write gets the same error
		}
		c.mu.Unlock()
		if !between {
			return
		}
	}
}

// writeGoAway writes the frame. mu is held, and no frame is under way.
func (c *clientConn) writeGoAway() error {
	c.goAwayPending.Store(false)
	const (
		goAwayFrame = 7 // RFC 9113, 6.8
		noError     = 0
		lastStream  = 1<<31 - 1
		reason      = "leadership has moved"
	)
	b := []byte{0, 0, 8 + byte(len(reason)), goAwayFrame, 0, 0, 0, 0, 0}
	b = binary.BigEndian.AppendUint32(b, lastStream)
	b = binary.BigEndian.AppendUint32(b, noError)
	_, err := c.Conn.Write(append(b, reason...))
	return err
}

// frameTracker tracks the boundaries of HTTP/2 frames in the written bytes.
type frameTracker struct {
	begun     bool    // at least part of the first frame, which must be gRPC's settings, was written
	header    [9]byte // the header of the frame under way
	headerLen int     // how much of header was written
	bodyLeft  int     // how much of the frame is still to come after header
}

// isBetweenFrames reports whether a frame has been written and the last one is complete.
func (f *frameTracker) isBetweenFrames() bool { return f.begun && f.headerLen == 0 && f.bodyLeft == 0 }

// advance advances f over the written bytes b.
func (f *frameTracker) advance(b []byte) {
	for len(b) > 0 {
		b = b[f.step(b):]
	}
}

// remainingInFrame returns how many bytes of b belong to the frame under way, which may be all. Before any write, the
// first frame counts as under way.
func (f frameTracker) remainingInFrame(b []byte) (n int) {
	for n < len(b) && !f.isBetweenFrames() {
		n += f.step(b[n:])
	}
	if !f.isBetweenFrames() {
		return len(b)
	}
	return n
}

// step advances f over a prefix of b within one frame, and returns its length. b must not be empty.
func (f *frameTracker) step(b []byte) (n int) {
	f.begun = true
	if f.bodyLeft > 0 {
		n = min(f.bodyLeft, len(b))
		f.bodyLeft -= n
		return n
	}
	n = copy(f.header[f.headerLen:], b)
	if f.headerLen += n; f.headerLen == len(f.header) {
		f.headerLen = 0
		f.bodyLeft = int(f.header[0])<<16 | int(f.header[1])<<8 | int(f.header[2])
	}
	return n
}
