package proxy

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/net/revoked"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// preface is what an HTTP/2 client sends first (RFC 9113, 3.4).
const preface = http2.ClientPreface

// tlsHandshakeRecord is the first byte that a TLS client sends.
const tlsHandshakeRecord = 0x16

// refuseProtocol tells a client that it has the wrong scheme, and returns the error of the handshake. A TLS client
// reports that the response is not TLS, which says more than a closed connection.
func refuseProtocol(conn net.Conn, why string) error {
	_, _ = conn.Write([]byte("HTTP/1.0 400 Bad Request\r\nContent-Type: application/json\r\n\r\n" + // the handshake fails anyway
		`{"code":"invalid_argument","reason":"INVALID","message":"` + why + "\"}\n"))
	return errors.New(why)
}

// protocolDetector is the handshake that finds out which protocol a client speaks. It succeeds for gRPC,
// and returns an *httpHandoff for the HTTP API.
type protocolDetector struct {
	tls     *clientTLS      // nil: plaintext
	source  *tlsconf.Source // of tls
	http    bool            // the HTTP API is enabled
	tokens  bool            // clients need no certificate
	streams int             // limit of concurrent streams on an HTTP/2 connection of the HTTP API

	// track is called after a TLS handshake. An error refuses the connection.
	track func(tls.ConnectionState) error

	kafkaRemedy string // for the log, if a Kafka client connects
}

// newProtocolDetector returns the handshake of the listener. If source is nil, it is plaintext.
func (p *Proxy) newProtocolDetector(source *tlsconf.Source) protocolDetector {
	g := protocolDetector{source: source, http: p.cfg.Listener.HTTP, tokens: p.cfg.Listener.HasTokens(), streams: p.httpStreams(), kafkaRemedy: p.kafkaRemedy()}
	switch {
	case source == nil:
		return g
	case g.tokens:
		g.tls = p.newClientTLS(source.TokenServer(g.http, tlsconf.RoleClient, tlsconf.RoleAdmin))
	case g.http:
		g.tls = p.newClientTLS(source.SharedServer(false, tlsconf.RoleClient, tlsconf.RoleAdmin))
	default:
		g.tls = p.newClientTLS(source.Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleClient, tlsconf.RoleAdmin))
	}
	return g
}

// forConn returns the detector for one connection, which closes when its client's certificate is revoked.
func (g protocolDetector) forConn(raw net.Conn, revocations *revoked.File) protocolDetector {
	g.track = func(state tls.ConnectionState) error { return revocations.TrackAccepted(raw, g.source, state) }
	return g
}

// httpHandoff is the error that carries an HTTP client's connection out of the handshake.
type httpHandoff struct {
	conn     net.Conn
	certName string // empty without a certificate
}

func (*httpHandoff) Error() string { return "the client speaks HTTP, not gRPC" }

// handshake runs under the deadline that the server has set.
func (g protocolDetector) handshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	prefix, err := readPrefix(raw)
	if err != nil {
		return nil, nil, err
	}
	if err := g.refuseKafka(prefix); err != nil {
		return nil, nil, err
	}
	conn := &replayConn{raw, prefix}
	isGRPC := strings.HasPrefix(string(prefix), preface)
	isHTTP := g.http && !isGRPC && canBeginMethod(prefix)
	switch {
	case isGRPC && g.tokens:
		// On a TLS listener each call then fails with the cause. A closed connection would explain nothing.
		return conn, &grpcClient{lacksTLS: g.tls != nil}, nil
	case g.tls != nil && isHTTP:
		err := refuseProtocol(raw, "this listener has TLS: use https://")
		if netlimit.CloseWrite(raw) == nil {
			_, _ = io.Copy(io.Discard, raw) // an unread body would reset the connection before the client reads the refusal
		}
		return nil, nil, err
	case g.tls != nil:
		// This case precedes those for plaintext, or a client could bypass TLS (X6).
		return g.handshakeTLS(conn)
	case isGRPC:
		return conn, new(grpcClient), nil
	case isHTTP:
		return nil, nil, &httpHandoff{conn: conn}
	case prefix[0] == tlsHandshakeRecord:
		return nil, nil, refuseProtocol(raw, "this listener has no TLS: use http://")
	}
	return nil, nil, fmt.Errorf("this is not HTTP/2: %.24q", prefix)
}

func (g protocolDetector) handshakeTLS(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secure, hello, err := g.tls.handshake(raw)
	mayBeKafka := hello != nil && len(hello.SupportedProtos) == 0 // Kafka's clients name no protocol
	if _, lacksProtocol := errors.AsType[*tlsconf.ALPNError](err); lacksProtocol && mayBeKafka {
		return nil, nil, fmt.Errorf("%w; if this is a Kafka client, %s", err, g.kafkaRemedy)
	}
	if err != nil {
		return nil, nil, err
	}
	state := secure.ConnectionState()
	if err := g.track(state); err != nil {
		return nil, nil, err
	}
	id, _ := g.source.Peer(state) // empty without a certificate
	info := &grpcClient{certName: id.Name}
	if !g.http || !tlsconf.IsHTTPClient(hello) {
		return secure, info, nil
	}
	if mayBeKafka {
		return nil, nil, g.handOffUnlessKafka(secure, id.Name)
	}
	if state.NegotiatedProtocol != tlsconf.ALPNgRPC {
		return nil, nil, &httpHandoff{secure, id.Name}
	}
	// Browsers and curl offer both protocols, and so do load balancers that carry gRPC.
	conn, isGRPC, err := firstRequest(secure, g.streams)
	if err == nil && !isGRPC {
		return nil, nil, &httpHandoff{conn, id.Name}
	}
	return conn, info, err
}

// handOffUnlessKafka reads the first bytes of a TLS client that has named no protocol. It returns an *httpHandoff, or why
// the connection ends.
func (g protocolDetector) handOffUnlessKafka(secure net.Conn, certName string) error {
	prefix, err := readPrefix(secure)
	if err != nil {
		return errors.Join(errUnused, err) // a load balancer's health check ends after the handshake
	}
	if err := g.refuseKafka(prefix); err != nil {
		return err
	}
	return &httpHandoff{&replayConn{secure, prefix}, certName}
}

// readPrefix reads until conn has sent the preface, or enough of something else to tell its protocol. A whole HTTP/1.0
// request can be shorter than the preface. It reads ahead, because closing a connection with unread bytes can discard a
// refusal.
func readPrefix(conn net.Conn) ([]byte, error) {
	prefix := make([]byte, 0, 2<<10)
	for isKafkaSize(prefix) || len(prefix) < len(preface) && strings.HasPrefix(preface, string(prefix)) {
		n, err := conn.Read(prefix[len(prefix):cap(prefix)])
		if n == 0 && err != nil {
			return nil, err
		}
		prefix = prefix[:len(prefix)+n]
	}
	return prefix, nil
}

// canBeginMethod returns whether the first bytes of a connection can be those of an HTTP method.
func canBeginMethod(prefix []byte) bool { return 'A' <= prefix[0] && prefix[0] <= 'Z' }

// replayConn is a connection whose first bytes are read twice.
type replayConn struct {
	net.Conn
	prefix []byte // bytes still to replay; only the reader uses it
}

func (a *replayConn) Read(b []byte) (int, error) {
	if len(a.prefix) == 0 {
		return a.Conn.Read(b)
	}
	n := copy(b, a.prefix)
	a.prefix = a.prefix[n:]
	if len(a.prefix) == 0 {
		a.prefix = nil // an empty slice would keep the buffer for as long as the connection lives
	}
	return n, nil
}

func (a *replayConn) CloseWrite() error { return netlimit.CloseWrite(a.Conn) }
