package netlimit

import (
	"container/list"
	"net"
	"sync"
	"time"
)

// PendingConns holds a limited number of connections. For each new one above the limit, it closes the
// oldest. It is safe for concurrent use.
type PendingConns struct {
	limit   int
	onEvict func() // called for each connection that was closed for a newer one; may be nil

	mu    sync.Mutex
	byAge list.List // holds *Conn, oldest first; guarded by mu
}

// NewPendingConns returns a PendingConns with the given limit on connections. Whenever the PendingConns closes a connection for a
// newer one, it calls the callback without holding a lock.
func NewPendingConns(limit int, onEvict func()) *PendingConns {
	return &PendingConns{limit: max(limit, 1), onEvict: onEvict}
}

// Conn is a connection of a PendingConns.
type Conn struct {
	net.Conn
	owner   *PendingConns
	element *list.Element // its element in PendingConns.byAge; nil after Keep or Close; guarded by owner.mu
	gate    *Gate         // the gate that counts it; nil before Keep and after Close; guarded by owner.mu
	client  string        // its client; guarded by owner.mu

	onClose  func() // may be nil; guarded by owner.mu
	isClosed bool   // guarded by owner.mu

	strikes   int       // the number of strikes as of c.countedAt; guarded by owner.mu
	countedAt time.Time // guarded by owner.mu
}

// strikeLifetime is how long it takes to forget one strike. It is long because the misbehaviour may tie up resources in
// this process that are freed only when the connection closes.
const strikeLifetime = time.Hour

// Add adds c. If there are too many connections then, it closes the oldest.
func (n *PendingConns) Add(c net.Conn) *Conn {
	conn := &Conn{Conn: c, owner: n}
	var oldest *Conn
	n.mu.Lock()
	conn.element = n.byAge.PushBack(conn)
	if n.byAge.Len() > n.limit {
		oldest = n.byAge.Front().Value.(*Conn)
	}
	n.mu.Unlock()
	// Close takes mu, so this comes after the unlock.
	if oldest != nil {
		_ = oldest.Close() // its user gets an error
		if n.onEvict != nil {
			n.onEvict()
		}
	}
	return conn
}

// Len returns the number of connections.
func (n *PendingConns) Len() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.byAge.Len()
}

// Keep takes the connection out of the PendingConns, so that it is no longer closed for newer ones. Unless g is nil, the
// gate must admit it. Keep returns net.ErrClosed if the connection is closed already, or a *FullError. After an
// error, the caller closes the connection.
func (c *Conn) Keep(g *Gate) error { return c.KeepFor(g, "") }

// KeepFor is Keep for a connection of the given client.
func (c *Conn) KeepFor(g *Gate, client string) error {
	c.owner.mu.Lock()
	defer c.owner.mu.Unlock()
	// The connection was evicted during its handshake, and must not take a slot of the gate.
	if c.element == nil {
		return net.ErrClosed
	}
	if g != nil {
		if err := g.Enter(client); err != nil {
			return err
		}
		c.gate, c.client = g, client
	}
	c.owner.byAge.Remove(c.element)
	c.element = nil
	return nil
}

// Strike counts a misbehaviour of the connection and returns the number of its strikes. One
// strike per hour is forgotten, so that a client that is slow now and then is not disconnected.
func (c *Conn) Strike() int {
	c.owner.mu.Lock()
	defer c.owner.mu.Unlock()
	now := time.Now()
	if forgotten := int(now.Sub(c.countedAt) / strikeLifetime); forgotten < c.strikes {
		c.strikes -= forgotten
		c.countedAt = c.countedAt.Add(time.Duration(forgotten) * strikeLifetime)
	} else {
		c.strikes = 0
		c.countedAt = now
	}
	c.strikes++
	return c.strikes
}

// OnClose makes Close call f once, without holding a lock. If the connection is closed already, it calls f itself.
func (c *Conn) OnClose(f func()) {
	c.owner.mu.Lock()
	isClosed := c.isClosed
	if !isClosed {
		c.onClose = f
	}
	c.owner.mu.Unlock()
	if isClosed {
		f()
	}
}

// Close closes the connection. Calling it again is harmless.
func (c *Conn) Close() error {
	c.owner.mu.Lock()
	if c.element != nil {
		c.owner.byAge.Remove(c.element)
		c.element = nil
	}
	if c.gate != nil {
		c.gate.Leave(c.client)
		c.gate = nil // a second Close must not free another connection's slot
	}
	onClose := c.onClose
	c.onClose = nil
	c.isClosed = true
	c.owner.mu.Unlock()
	if onClose != nil {
		onClose()
	}
	return c.Conn.Close()
}

// Listener adds the connections that it accepts to a PendingConns.
type Listener struct {
	net.Listener
	PendingConns *PendingConns
	Handshakes   *HandshakeLimiter // delays accepting if many handshakes wait; may be nil
	// Pause delays each Accept while PendingConns is over half full. Without handshakes to pace it, a burst would push out
	// connections whose first request has not been read yet.
	Pause time.Duration
}

// Accept returns a *Conn.
func (l Listener) Accept() (net.Conn, error) {
	if l.Handshakes != nil {
		l.Handshakes.Accept()
	}
	if l.Pause > 0 && l.PendingConns.Len() > l.PendingConns.limit/2 {
		time.Sleep(l.Pause) //nolint:forbidigo // it limits a rate, and waits for no event
	}
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.PendingConns.Add(c), nil
}
