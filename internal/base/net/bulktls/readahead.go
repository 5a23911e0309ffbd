package bulktls

import (
	"net"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
)

const (
	// aheadBytes is the most that one system call receives.
	aheadBytes = 256 << 10
	// minBusyBytes is the smallest read that hints at a backlog when it fills its buffer.
	minBusyBytes = 4 << 10
)

// ReadAhead returns a connection for TLS to run over. While records arrive faster than they are read, it receives many of them with
// one system call. No budget counts its buffer, so it suits only a process's few outgoing connections.
func ReadAhead(raw net.Conn) net.Conn { return &aheadConn{Conn: raw} }

// aheadConn has one reader at a time, as TLS ensures.
type aheadConn struct {
	net.Conn
	isBusy bool    // the last system call has filled its buffer, so more bytes probably wait
	buffer *[]byte // from the pool; nil unless it has unread bytes
	unread []byte  // the end of buffer
	err    error   // follows the unread bytes
}

func (c *aheadConn) Read(p []byte) (int, error) {
	if c.buffer == nil && !c.isBusy {
		n, err := c.Conn.Read(p)
		c.isBusy = n == len(p) && n >= minBusyBytes
		return n, err
	}
	if c.buffer == nil {
		c.fill()
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	if len(c.unread) > 0 {
		return n, nil
	}
	buffers.Pool.Put(c.buffer)
	c.buffer = nil
	c.unread = nil
	return n, c.err
}

func (c *aheadConn) fill() {
	c.buffer = buffers.Pool.Get(aheadBytes)
	n, err := c.Conn.Read(*c.buffer)
	c.unread = (*c.buffer)[:n]
	c.err = err
	c.isBusy = n == aheadBytes
}
