package testutil

import (
	"hash/maphash"
	"net"
	"runtime"
	"testing"
)

var loopbackSeed = maphash.MakeSeed()

// Loopback returns one of 16 million loopback addresses, within a process always the same for a key. A server
// that binds its old port again needs one: on 127.0.0.1, another test or an outgoing connection may have taken
// the port meanwhile. Systems other than Linux have only 127.0.0.1.
func Loopback(key string) string {
	if runtime.GOOS != "linux" {
		return "127.0.0.1"
	}
	h := maphash.String(loopbackSeed, key)
	return net.IPv4(127, byte(1+h%254), byte(h>>16), byte(1+(h>>24)%254)).String()
}

// UnusedAddr returns a host:port on the test's own loopback address. No server listens there.
func UnusedAddr(t testing.TB) string {
	t.Helper()
	lis, err := net.Listen("tcp", Loopback(t.Name())+":0")
	if err != nil {
		t.Fatalf("find an unused port: %v", err)
	}
	if err := lis.Close(); err != nil {
		t.Fatalf("release the port: %v", err)
	}
	return lis.Addr().String()
}
