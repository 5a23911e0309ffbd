package netlimit

import (
	"errors"
	"net"
)

// CloseWrite tells the peer that nothing more follows, and leaves conn open for reading.
func CloseWrite(conn net.Conn) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// CloseWrite closes the sending half of the connection.
func (c *Conn) CloseWrite() error { return CloseWrite(c.Conn) }

// CloseWrite closes the sending half of the connection.
func (t *Turn) CloseWrite() error { return CloseWrite(t.Conn) }
