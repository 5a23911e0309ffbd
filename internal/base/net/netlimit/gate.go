package netlimit

import (
	"fmt"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"
)

// FullError refuses a connection above a limit.
type FullError struct {
	Limit  int
	Client string // the client that has reached its limit; empty: the limit of all clients
}

func (e *FullError) Error() string {
	if e.Client != "" {
		return fmt.Sprintf("%q has reached the limit of %d connections per client; reuse or close connections", e.Client, e.Limit)
	}
	return fmt.Sprintf("the server has reached its limit of %d connections", e.Limit)
}

// Gate limits how many connections, or other resources, are open, in total and for each client.
// It is safe for concurrent use.
type Gate struct {
	limit, clientLimit int

	mu           sync.Mutex
	open         int            // never above g.limit; guarded by mu
	openByClient map[string]int // by client, never above g.clientLimit; without entries for 0; guarded by mu
}

// NewGate returns a Gate with the given limit on open connections, and no separate limit per client.
func NewGate(limit int) *Gate { return NewFairGate(limit, limit) }

// NewFairGate returns a Gate with two limits on open connections: the first for all clients together, the second for
// each client.
func NewFairGate(limit, clientLimit int) *Gate {
	return &Gate{limit: limit, clientLimit: clientLimit, openByClient: make(map[string]int)}
}

// Enter counts a connection of client. At a limit, it returns a *FullError.
func (g *Gate) Enter(client string) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.open >= g.limit:
		return &FullError{Limit: g.limit}
	case g.openByClient[client] >= g.clientLimit:
		return &FullError{Limit: g.clientLimit, Client: client}
	}
	g.open++
	if g.clientLimit < g.limit {
		g.openByClient[client]++
	}
	return nil
}

// Leave uncounts a connection that Enter counted.
func (g *Gate) Leave(client string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open--
	g.openByClient[client]--
	if g.openByClient[client] <= 0 {
		delete(g.openByClient, client)
	}
}

// Open returns how many connections are open.
func (g *Gate) Open() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.open
}

// Limit returns how many connections may be open.
func (g *Gate) Limit() int { return g.limit }

// Admission says how a server admits connections.
type Admission struct {
	// Failed is called for each handshake that failed; may be nil.
	Failed func(remote net.Addr, err error)
	// Handshakes limits how many handshakes compute at a time; nil: there is no limit.
	Handshakes *HandshakeLimiter
}

// Handshake identifies the client of raw, and returns the connection that carries its calls.
type Handshake = func(raw net.Conn) (net.Conn, credentials.AuthInfo, error)

// Admit runs the handshake of a connection from a Listener. The connection stays pending until the server calls KeepFor.
// After an error, the caller closes the connection.
func (a Admission) Admit(raw net.Conn, handshake Handshake) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := a.inTurn(raw, handshake)
	if err != nil {
		if a.Failed != nil {
			a.Failed(raw.RemoteAddr(), err)
		}
		return nil, nil, err
	}
	return conn, ConnInfo{AuthInfo: info, Conn: raw}, nil
}

func (a Admission) inTurn(raw net.Conn, handshake Handshake) (net.Conn, credentials.AuthInfo, error) {
	if a.Handshakes == nil {
		return handshake(raw)
	}
	turn := a.Handshakes.Begin(raw)
	defer turn.End()
	return handshake(turn)
}

// ConnInfo is the AuthInfo of a connection that came through Admit.
type ConnInfo struct {
	credentials.AuthInfo          // from the handshake
	Conn                 net.Conn // closing it ends every call on it
}
