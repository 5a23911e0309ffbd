package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/pkg/internal/bulktls"
	"github.com/logd-io/logd/pkg/internal/netlimit"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// serverCreds is the transport credentials of the RPC port. It does the TLS handshake
// inside gRPC's goroutine for the connection, under gRPC's connection timeout,
// and passes the connection to gRPC or Raft, depending on the negotiated protocol.
type serverCreds struct {
	tls     *tls.Config
	timeout time.Duration
	raft    func(conn net.Conn, name string)

	conns *connections
	turns *netlimit.HandshakeLimiter // limits concurrent handshakes
	// wrapClient wraps a client's connection before gRPC gets it.
	wrapClient func(net.Conn) net.Conn

	// onFailed is called for each failed handshake. onRefused is called for each connection that is rejected
	// after its handshake.
	onFailed, onRefused func(remote net.Addr, err error)

	mu          sync.Mutex
	closed      bool                  // guarded by mu; once true, no handshake begins
	handshaking map[net.Conn]struct{} // guarded by mu: connections in ServerHandshake
}

var _ credentials.TransportCredentials = (*serverCreds)(nil)

// peerInfo describes the other side of a connection, as the handshake identified it.
type peerInfo struct {
	credentials.TLSInfo
	identity tlsconf.Identity
	opened   time.Time // the end of the handshake
}

func (sc *serverCreds) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if !sc.track(raw) {
		return nil, nil, net.ErrClosed
	}
	defer sc.untrack(raw)
	handoff, _ := raw.(*handoffConn)
	underlying := raw
	if handoff != nil {
		underlying = handoff.Conn
	}
	conn, info, err := sc.handshake(underlying)
	if err != nil {
		sc.conns.refused.WithLabelValues("handshake").Inc()
		sc.onFailed(raw.RemoteAddr(), err)
		return nil, nil, err
	}
	if c, ok := underlying.(*netlimit.Conn); ok {
		err = sc.conns.keep(c, info.identity)
	}
	if err != nil {
		sc.onRefused(raw.RemoteAddr(), err)
		return nil, nil, err
	}
	switch info.State.NegotiatedProtocol {
	case tlsconf.ALPNgRPC:
		if info.identity.Role == tlsconf.RoleClient {
			return sc.wrapClient(conn), info, nil
		}
		return conn, info, nil
	case tlsconf.ALPNRaft:
		if info.identity.Role != tlsconf.RoleStorage {
			err := fmt.Errorf("%s of role %s may not use protocol %s", info.identity.Name, info.identity.Role, tlsconf.ALPNRaft)
			sc.onRefused(raw.RemoteAddr(), err)
			return nil, nil, err
		}
		// After this returns, gRPC resets the deadline of the connection that it accepted. By then Raft
		// owns the connection and its deadlines.
		if handoff != nil {
			handoff.released.Store(true)
		}
		if err := underlying.SetDeadline(time.Time{}); err != nil {
			return nil, nil, err
		}
		sc.raft(conn, info.identity.Name)
		return nil, nil, credentials.ErrConnDispatched
	}
	err = fmt.Errorf("protocol %q is not supported", info.State.NegotiatedProtocol)
	sc.onRefused(raw.RemoteAddr(), err)
	return nil, nil, err
}

func (sc *serverCreds) handshake(raw net.Conn) (net.Conn, peerInfo, error) {
	ctx, cancel := context.WithTimeout(context.Background(), sc.timeout)
	defer cancel()
	turn := sc.turns.Begin(raw)
	defer turn.End()
	below, above := bulktls.Layers(turn)
	conn := tls.Server(below, sc.tls)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, peerInfo{}, err
	}
	state := conn.ConnectionState()
	id, err := tlsconf.Peer(state)
	if err != nil {
		return nil, peerInfo{}, err
	}
	info := peerInfo{identity: id, opened: time.Now(), TLSInfo: credentials.TLSInfo{State: state}}
	info.SecurityLevel = credentials.PrivacyAndIntegrity
	return above(conn), info, nil
}

func (sc *serverCreds) track(c net.Conn) bool {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if sc.closed {
		return false
	}
	sc.handshaking[c] = struct{}{}
	return true
}

func (sc *serverCreds) untrack(c net.Conn) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	delete(sc.handshaking, c)
}

// close refuses new handshakes and ends those in progress, because gRPC would wait for them.
func (sc *serverCreds) close() {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	sc.closed = true
	for c := range sc.handshaking {
		_ = c.Close() // the handshake then fails and reports the error
	}
}

func (sc *serverCreds) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("server credentials cannot be used to dial")
}

func (sc *serverCreds) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

func (sc *serverCreds) Clone() credentials.TransportCredentials { return sc }

func (sc *serverCreds) OverrideServerName(string) error {
	return errors.New("credentials of a server have no server name")
}

// handoffListener wraps each accepted connection in a handoffConn.
type handoffListener struct{ net.Listener }

func (l handoffListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &handoffConn{Conn: c}, nil
}

// handoffConn is the connection that gRPC holds during the handshake. Once released, it ignores SetDeadline.
type handoffConn struct {
	net.Conn
	released atomic.Bool // set before the connection goes to Raft
}

func (c *handoffConn) SetDeadline(t time.Time) error {
	if c.released.Load() {
		return nil
	}
	return c.Conn.SetDeadline(t)
}
