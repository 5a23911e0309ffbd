package netlimit

import (
	"container/list"
	"net"
	"sync"
	"time"
)

// Newest holds a limited number of connections. For each new one above the limit, it closes the
// oldest. It is safe for concurrent use.
type Newest struct {
	most   int
	closed func() // called for each connection that was closed for a newer one; may be nil

	mu  sync.Mutex
	age list.List // of *Conn, oldest first; guarded by mu
}

// NewNewest returns a Newest with the given limit on connections. Whenever the Newest closes a connection to make
// room, it calls the callback without holding a lock.
func NewNewest(most int, closed func()) *Newest {
	return &Newest{most: max(most, 1), closed: closed}
}

// Conn is a connection of a Newest.
type Conn struct {
	net.Conn
	of     *Newest
	place  *list.Element // its element in Newest.age; nil after Keep or Close; guarded by of.mu
	gate   *Gate         // the gate that counts it; nil before Keep and after Close; guarded by of.mu
	client string        // its client; guarded by of.mu

	strikes int       // the number of strikes as of c.counted; guarded by of.mu
	counted time.Time // guarded by of.mu
}

// strikeLasts is how long it takes to forget one strike. It is long because the misbehaviour may tie up resources in
// this process that are freed only when the connection closes.
const strikeLasts = time.Hour

// Add adds c. If there are too many connections then, it closes the oldest.
func (n *Newest) Add(c net.Conn) *Conn {
	conn := &Conn{Conn: c, of: n}
	var oldest *Conn
	n.mu.Lock()
	conn.place = n.age.PushBack(conn)
	if n.age.Len() > n.most {
		oldest = n.age.Front().Value.(*Conn)
	}
	n.mu.Unlock()
	if oldest != nil {
		_ = oldest.Close() // its user gets an error
		if n.closed != nil {
			n.closed()
		}
	}
	return conn
}

// Len returns the number of connections.
func (n *Newest) Len() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.age.Len()
}

// Keep takes the connection out of the Newest, so that it is no longer closed for newer ones. Unless g is nil, the
// gate must admit it. Keep returns net.ErrClosed if the connection is closed already, or a *FullError. After an
// error, the caller closes the connection.
func (c *Conn) Keep(g *Gate) error { return c.KeepFor(g, "") }

// KeepFor is Keep for a connection of the given client.
func (c *Conn) KeepFor(g *Gate, client string) error {
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	if c.place == nil {
		return net.ErrClosed
	}
	if g != nil {
		if err := g.Enter(client); err != nil {
			return err
		}
		c.gate, c.client = g, client
	}
	c.of.age.Remove(c.place)
	c.place = nil
	return nil
}

// Strike counts a misbehaviour of the connection and returns the number of its strikes. One
// strike per hour is forgotten, so that a client that is slow now and then is not disconnected.
func (c *Conn) Strike() int {
	c.of.mu.Lock()
	defer c.of.mu.Unlock()
	now := time.Now()
	if forgotten := int(now.Sub(c.counted) / strikeLasts); forgotten < c.strikes {
		c.strikes -= forgotten
		c.counted = c.counted.Add(time.Duration(forgotten) * strikeLasts)
	} else {
		c.strikes, c.counted = 0, now
	}
	c.strikes++
	return c.strikes
}

// Close closes the connection. Calling it again is harmless.
func (c *Conn) Close() error {
	c.of.mu.Lock()
	if c.place != nil {
		c.of.age.Remove(c.place)
		c.place = nil
	}
	if c.gate != nil {
		c.gate.Leave(c.client)
		c.gate = nil
	}
	c.of.mu.Unlock()
	return c.Conn.Close()
}

// Listener adds the connections that it accepts to a Newest.
type Listener struct {
	net.Listener
	Newest *Newest
	Turns  *Turns // delays accepting if many handshakes wait; may be nil
}

// Accept returns a *Conn.
func (l Listener) Accept() (net.Conn, error) {
	if l.Turns != nil {
		l.Turns.Accept()
	}
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.Newest.Add(c), nil
}
