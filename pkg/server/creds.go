package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/internal/net/bulktls"
	"github.com/logd-io/logd/internal/net/netlimit"
	"github.com/logd-io/logd/internal/rpc/rpcserver"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// serverCreds does the TLS handshake of the RPC port, under the deadline that the gRPC server has set. It passes the
// connection to gRPC or Raft, depending on the negotiated protocol.
type serverCreds struct {
	tls    *tls.Config
	source *tlsconf.Source // of tls
	raft   func(conn net.Conn, name string)

	conns *connections
	turns *netlimit.HandshakeLimiter // limits concurrent handshakes

	// onFailed is called for each failed handshake. onRefused is called for each connection that is rejected
	// after its handshake.
	onFailed, onRefused func(remote net.Addr, err error)
}

// peerInfo describes the other side of a connection, as the handshake identified it.
type peerInfo struct {
	identity tlsconf.Identity
	protocol string    // as ALPN has negotiated it
	opened   time.Time // the end of the handshake
}

func (peerInfo) AuthType() string { return "tls" }

// accept identifies the peer of raw. It returns the connection for gRPC, or passes it to Raft.
func (sc *serverCreds) accept(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := sc.handshake(raw)
	if err != nil {
		sc.conns.refused.WithLabelValues("handshake").Inc()
		sc.onFailed(raw.RemoteAddr(), err)
		return nil, nil, err
	}
	if c, ok := raw.(*netlimit.Conn); ok {
		err = sc.conns.keep(c, info.identity)
	}
	if err != nil {
		sc.onRefused(raw.RemoteAddr(), err)
		return nil, nil, err
	}
	switch info.protocol {
	case tlsconf.ALPNgRPC:
		return conn, info, nil
	case tlsconf.ALPNRaft:
		if info.identity.Role != tlsconf.RoleStorage {
			err := fmt.Errorf("%s of role %s may not use protocol %s", info.identity.Name, info.identity.Role, tlsconf.ALPNRaft)
			sc.onRefused(raw.RemoteAddr(), err)
			return nil, nil, err
		}
		if err := raw.SetDeadline(time.Time{}); err != nil {
			return nil, nil, err
		}
		sc.raft(conn, info.identity.Name)
		return nil, nil, rpcserver.ErrTaken
	}
	err = fmt.Errorf("protocol %q is not supported", info.protocol)
	sc.onRefused(raw.RemoteAddr(), err)
	return nil, nil, err
}

func (sc *serverCreds) handshake(raw net.Conn) (net.Conn, peerInfo, error) {
	turn := sc.turns.Begin(raw)
	defer turn.End()
	below, above := bulktls.Layers(turn)
	conn := tls.Server(below, sc.tls)
	if err := conn.HandshakeContext(context.Background()); err != nil {
		return nil, peerInfo{}, err
	}
	state := conn.ConnectionState()
	id, err := sc.source.Peer(state)
	if err != nil {
		return nil, peerInfo{}, err
	}
	dropCertificates(state)
	return above(conn), peerInfo{identity: id, protocol: state.NegotiatedProtocol, opened: time.Now()}, nil
}

// dropCertificates frees the peer's parsed certificates, which are a tenth of an idle connection's memory. state shares
// its slices with the connection. Without session tickets, a TLS 1.3 server does not read them after the handshake.
func dropCertificates(state tls.ConnectionState) {
	clear(state.PeerCertificates)
	for _, chain := range state.VerifiedChains {
		clear(chain)
	}
}
