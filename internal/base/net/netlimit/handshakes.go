package netlimit

import (
	"net"
	"runtime"
	"sync"
)

// maxWaiting is how many connections may wait for a turn before no more are accepted.
const maxWaiting = 64

// cpus is the number of CPUs that the process may use at its start.
var cpus = runtime.GOMAXPROCS(0)

// HandshakeLimiter lets only as many handshakes compute at a time as there are CPUs, in the order in which
// their peers have sent data. If a thousand clients connect at the same time, the first ones are
// done after a few milliseconds. Otherwise all would finish together, many after their deadline.
// A call on an open connection waits for one handshake, not for a thousand.
//
// A handshake that waits for its peer has no turn, so a silent peer delays no other.
type HandshakeLimiter struct {
	free chan struct{} // a token for each handshake that may begin to compute

	mu           sync.Mutex
	waiting      int       // connections that wait for a token; guarded by mu
	hasFreeSpace sync.Cond // signalled when t.waiting falls to maxWaiting; its lock is mu
}

// NewHandshakeLimiter returns a HandshakeLimiter for this process's CPUs.
func NewHandshakeLimiter() *HandshakeLimiter {
	t := &HandshakeLimiter{free: make(chan struct{}, cpus)}
	t.hasFreeSpace.L = &t.mu
	for range cap(t.free) {
		t.free <- struct{}{}
	}
	return t
}

// Accept blocks while many connections wait for their turn. Connections that are not accepted yet
// wait in the kernel's listen backlog, where no deadline runs.
func (t *HandshakeLimiter) Accept() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.waiting > maxWaiting {
		t.hasFreeSpace.Wait()
	}
}

func (t *HandshakeLimiter) acquire() {
	t.mu.Lock()
	t.waiting++
	t.mu.Unlock()
	<-t.free
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waiting--
	if t.waiting == maxWaiting {
		t.hasFreeSpace.Broadcast()
	}
}

// Begin returns a Turn for the handshake of conn at a server. The caller calls End after the
// handshake, and may then continue to use the Turn as a connection.
func (t *HandshakeLimiter) Begin(conn net.Conn) *Turn { return &Turn{Conn: conn, turns: t} }

// Turn is a connection whose handshake takes turns. Before End, only the goroutine of the
// handshake uses it.
type Turn struct {
	net.Conn
	turns *HandshakeLimiter
	held  bool
	ended bool
}

// Read gives the turn back while it waits for the peer.
func (t *Turn) Read(b []byte) (int, error) {
	if t.ended {
		return t.Conn.Read(b)
	}
	t.release()
	n, err := t.Conn.Read(b)
	t.turns.acquire()
	t.held = true
	return n, err
}

// End gives the turn back permanently.
func (t *Turn) End() {
	t.release()
	t.ended = true
}

func (t *Turn) release() {
	if t.held {
		t.held = false
		t.turns.free <- struct{}{}
	}
}
