package netlimit

import (
	"context"
	"errors"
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
		return fmt.Sprintf("%q has %d connections open, and that is the limit of one client", e.Client, e.Limit)
	}
	return fmt.Sprintf("%d connections are open, and that is the limit", e.Limit)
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
	if g.openByClient[client]--; g.openByClient[client] <= 0 {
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
	Gate *Gate
	// Caller returns the identity on a connection; nil: callers are not distinguished.
	Caller func(credentials.AuthInfo) string
	// Refused is called for each connection above a limit; may be nil.
	Refused func(*FullError)
	// Failed is called for each handshake that failed; may be nil.
	Failed func(remote net.Addr, err error)
	// Handshakes limits how many handshakes compute at a time; nil: there is no limit.
	Handshakes *HandshakeLimiter
}

// Credentials returns the credentials for a gRPC server behind a Listener. They use inner for the
// handshake, and then keep the connection if the gate of the door admits it.
func Credentials(inner credentials.TransportCredentials, admission Admission) credentials.TransportCredentials {
	return &gatedCredentials{inner, admission}
}

type gatedCredentials struct {
	credentials.TransportCredentials
	admission Admission
}

// ServerHandshake does the handshake. If it returns an error, gRPC closes the connection.
func (g *gatedCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := g.handshake(raw)
	if err != nil {
		if g.admission.Failed != nil {
			g.admission.Failed(raw.RemoteAddr(), err)
		}
		return nil, nil, err
	}
	if c, ok := raw.(*Conn); ok {
		var caller string
		if g.admission.Caller != nil {
			caller = g.admission.Caller(info)
		}
		if err := c.KeepFor(g.admission.Gate, caller); err != nil {
			var full *FullError
			if errors.As(err, &full) && g.admission.Refused != nil {
				g.admission.Refused(full)
			}
			return nil, nil, err
		}
	}
	return conn, ConnInfo{AuthInfo: info, Conn: raw}, nil
}

func (g *gatedCredentials) handshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if g.admission.Handshakes == nil {
		return g.TransportCredentials.ServerHandshake(raw)
	}
	turn := g.admission.Handshakes.Begin(raw)
	defer turn.End()
	return g.TransportCredentials.ServerHandshake(turn)
}

// ConnInfo is the AuthInfo of a connection that came through Credentials.
type ConnInfo struct {
	credentials.AuthInfo          // from the inner credentials
	Conn                 net.Conn // closing it ends every call on it
}

func (g *gatedCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("these credentials are only for servers")
}

func (g *gatedCredentials) Clone() credentials.TransportCredentials { return g }
