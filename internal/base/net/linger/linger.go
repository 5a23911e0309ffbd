// Package linger ends TCP connections on loopback without a reset.
//
// The kernel resets a connection that is closed with unread data, or that gets data afterwards. One reset can end a whole
// kubectl port-forward, and both ends of such a forward are on loopback.
package linger

import (
	"context"
	"io"
	"net"
	"time"
)

// timeout limits the wait for a peer that does not close its side.
const timeout = time.Second

// Finish closes the sending side of conn, and discards what arrives until the peer has closed its own, for at most a
// second. It does nothing unless conn is a TCP connection on loopback. The caller then closes conn.
func Finish(conn net.Conn) {
	tcp, isTCP := conn.(*net.TCPConn)
	remote, _ := conn.RemoteAddr().(*net.TCPAddr)
	if !isTCP || remote == nil || !remote.IP.IsLoopback() {
		return
	}
	if err := tcp.CloseWrite(); err != nil {
		return
	}
	if err := tcp.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return
	}
	_, _ = io.Copy(io.Discard, tcp) // any error ends the wait
}

// Dial returns a TCP connection whose Close calls Finish first.
func Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return lingeringConn{conn}, nil
}

type lingeringConn struct{ net.Conn }

func (c lingeringConn) Close() error {
	Finish(c.Conn)
	return c.Conn.Close()
}
