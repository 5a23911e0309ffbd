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
	// movedAfter is how long another node must have led before this node sends GOAWAYs. If this node regains
	// leadership meanwhile, it sends none. After this time all followers know the leader, so a client may ask any
	// node.
	movedAfter = 250 * time.Millisecond
	// movedPace is the pause between the GOAWAYs for two clients, since each client then makes handshakes with several
	// nodes.
	movedPace = 2 * time.Millisecond
)

// clients holds the connections of clients, which must reconnect when another node leads.
type clients struct {
	mu  sync.Mutex
	all map[*clientConn]bool // true if it was open while this node led or knew no leader; guarded by mu
}

// client registers a client's new connection, and wraps it for gRPC.
func (s *Server) client(conn net.Conn) net.Conn {
	c := &s.clients
	cc := &clientConn{Conn: conn, of: c}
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

// next removes and returns a connection whose client must reconnect, or nil if there is none.
func (c *clients) next() *clientConn {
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
	var telling sync.WaitGroup // ends with the connections, which gRPC closes before done is closed
	defer telling.Wait()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	moved := false // true while the timer runs to tell clients
	told := 0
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
			timer.Reset(movedAfter)
		}
		if !moved {
			timer.Stop()
		}
		select {
		case <-changed:
		case <-timer.C:
			if cc := s.clients.next(); cc != nil {
				told++
				telling.Go(cc.leave)
				timer.Reset(movedPace)
			} else if told > 0 {
				s.logger.Info("this node makes its clients reconnect, because leadership has moved", "leader", v.LeaderID, "clients", told)
				told = 0
			}
		case <-done:
			return
		}
	}
}

// clientConn is a client's connection as gRPC writes to it.
type clientConn struct {
	net.Conn
	of     *clients
	wanted atomic.Bool // a GOAWAY is waiting to be sent

	mu     sync.Mutex // held over a write
	frames frames     // what was written; guarded by mu
}

func (c *clientConn) Close() error {
	c.of.remove(c)
	return c.Conn.Close()
}

func (c *clientConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	n, err := c.write(b)
	c.mu.Unlock()
	if err == nil {
		c.tell() // leave may have been called while mu was held
	}
	return n, err
}

// write writes b. If a GOAWAY is wanted, it goes before the first frame that begins in b. mu is held.
func (c *clientConn) write(b []byte) (n int, err error) {
	if c.wanted.Load() {
		if n = c.frames.rest(b); n < len(b) {
			if n, err = c.pass(b[:n]); err == nil {
				err = c.goAway()
			}
			if err != nil {
				return n, err
			}
		} else {
			n = 0
		}
	}
	more, err := c.pass(b[n:])
	return n + more, err
}

func (c *clientConn) pass(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	n, err := c.Conn.Write(b)
	c.frames.wrote(b[:n])
	return n, err
}

// leave tells the client to reconnect. It may wait for the client to read.
func (c *clientConn) leave() {
	c.wanted.Store(true)
	c.tell()
}

// tell sends the GOAWAY if one is wanted. If a write is under way or has ended within a frame, that write or
// the next one sends it instead.
func (c *clientConn) tell() {
	for c.wanted.Load() && c.mu.TryLock() {
		between := c.frames.isBetweenFrames()
		if between {
			_ = c.goAway() // gRPC meets the same error
		}
		c.mu.Unlock()
		if !between {
			return
		}
	}
}

// goAway writes the frame. mu is held, and no frame is under way.
func (c *clientConn) goAway() error {
	c.wanted.Store(false)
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

// frames tracks the boundaries of HTTP/2 frames in the written bytes.
type frames struct {
	begun bool    // at least part of the first frame, which must be gRPC's settings, was written
	head  [9]byte // of the frame under way
	have  int     // how much of head was written
	body  int     // how much of the frame is still to come after head
}

// isBetweenFrames reports whether a frame has been written and the last one is complete.
func (f *frames) isBetweenFrames() bool { return f.begun && f.have == 0 && f.body == 0 }

// wrote advances f over the written bytes b.
func (f *frames) wrote(b []byte) {
	for len(b) > 0 {
		b = b[f.step(b):]
	}
}

// rest returns how many bytes of b belong to the frame under way, which may be all. Before any write, the
// first frame counts as under way.
func (f frames) rest(b []byte) (n int) {
	for n < len(b) && !f.isBetweenFrames() {
		n += f.step(b[n:])
	}
	if !f.isBetweenFrames() {
		return len(b)
	}
	return n
}

// step advances f over a prefix of b within one frame, and returns its length. b must not be empty.
func (f *frames) step(b []byte) (n int) {
	f.begun = true
	if f.body > 0 {
		n = min(f.body, len(b))
		f.body -= n
		return n
	}
	n = copy(f.head[f.have:], b)
	if f.have += n; f.have == len(f.head) {
		f.have = 0
		f.body = int(f.head[0])<<16 | int(f.head[1])<<8 | int(f.head[2])
	}
	return n
}
