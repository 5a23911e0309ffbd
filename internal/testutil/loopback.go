package testutil

import (
	"net"
	"os"
	"testing"

	"github.com/logd-io/logd/internal/testutil/portblock"
)

// Ports returns the first of portblock.Size consecutive ports on 127.0.0.1 that belong to the test until it ends. A
// server that binds its port again after a restart needs them: a port that the system chose may be taken meanwhile.
func Ports(t testing.TB) (first int) {
	t.Helper()
	block, err := portblock.Reserve()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(block.Close)
	return block.First
}

// NodePorts returns three ports of the test's own, for a node that restarts.
func NodePorts(t testing.TB) (rpc, gossip, admin int) {
	t.Helper()
	first := Ports(t)
	return first, first + 1, first + 2
}

// UnusedAddr returns a host:port with a port of the test's own. No server listens there, unless the test starts one.
func UnusedAddr(t testing.TB) string {
	t.Helper()
	return portblock.Addr(Ports(t))
}

// NeedLoopback skips the test unless this system has the loopback address ip. Linux has all of 127.0.0.0/8, and macOS
// only 127.0.0.1. It is for tests about addresses. Servers that only have to be apart use Ports.
func NeedLoopback(t testing.TB, ip string) {
	t.Helper()
	lis, err := net.Listen("tcp", net.JoinHostPort(ip, "0"))
	if err != nil {
		t.Skipf("the test needs several addresses, and this system lacks %s", ip)
	}
	_ = lis.Close()
}

// SocketDir is like t.TempDir, but its path is short enough for unix sockets, which may have only 103 bytes on macOS.
// The system's temporary directory takes 49 of them there, and t.TempDir adds the name of the test.
func SocketDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}
