package clitest

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// NotifySocket is a service manager's end of the socket that NOTIFY_SOCKET names.
type NotifySocket struct {
	Path string
	t    testing.TB
	conn *net.UnixConn
}

// ListenNotify returns a socket at path that ends with the test.
func ListenNotify(t testing.TB, path string) *NotifySocket {
	t.Helper()
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return &NotifySocket{Path: path, t: t, conn: conn}
}

// Next returns the lines of the next message. It fails the test if none arrives within timeout.
func (s *NotifySocket) Next(timeout time.Duration) []string {
	s.t.Helper()
	require.NoError(s.t, s.conn.SetReadDeadline(time.Now().Add(timeout)))
	buf := make([]byte, 64<<10)
	n, err := s.conn.Read(buf)
	require.NoError(s.t, err)
	return strings.Split(string(buf[:n]), "\n")
}
