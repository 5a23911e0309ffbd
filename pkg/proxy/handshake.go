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
	"google.golang.org/grpc/credentials/insecure"

	"github.com/logd-io/logd/pkg/tlsconf"
)

// preface is what an HTTP/2 client sends first (RFC 9113, 3.4).
const preface = http2.ClientPreface

// useHTTPS answers a plaintext request on a listener with TLS.
const useHTTPS = "HTTP/1.0 400 Bad Request\r\nContent-Type: application/json\r\n\r\n" +
	`{"code":"invalid_argument","reason":"INVALID","message":"this listener has TLS: use https://"}` + "\n"

// protocolDetector is the handshake that finds out which protocol a client speaks. It succeeds for gRPC,
// and returns an *httpHandoff for the HTTP door.
type protocolDetector struct {
	tls     *tls.Config     // nil: plaintext
	source  *tlsconf.Source // of tls
	http    bool            // the HTTP door is enabled
	streams int             // limit of concurrent streams on an HTTP/2 connection of the door
}

// newProtocolDetector returns the handshake of the listener. If source is nil, it is plaintext.
func (p *Proxy) newProtocolDetector(source *tlsconf.Source) protocolDetector {
	g := protocolDetector{source: source, http: p.cfg.Listener.HTTP, streams: p.httpStreams()}
	switch {
	case source == nil:
		return g
	case g.http:
		g.tls = source.SharedServer(p.tokens != nil, tlsconf.RoleClient, tlsconf.RoleAdmin)
	default:
		g.tls = source.Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleClient, tlsconf.RoleAdmin)
	}
	return g
}

// httpHandoff is the error that carries an HTTP client's connection out of the handshake.
type httpHandoff struct {
	conn   net.Conn
	caller string // empty without a certificate
}

func (*httpHandoff) Error() string { return "the client speaks HTTP, not gRPC" }

// handshake runs under the deadline that the server has set.
func (g protocolDetector) handshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if g.tls == nil {
		conn, err := g.expectPreface(raw)
		if err != nil {
			return nil, nil, err
		}
		return insecure.NewCredentials().ServerHandshake(conn)
	}
	conf, mayBeHTTP := g.tls.Clone(), false
	conf.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		mayBeHTTP = g.http && tlsconf.IsHTTPClient(hello)
		return g.tls.GetConfigForClient(hello)
	}
	secure := tls.Server(raw, conf)
	if err := secure.Handshake(); err != nil {
		if plain, ok := errors.AsType[tls.RecordHeaderError](err); ok && g.http && plain.Conn != nil && canBeginMethod(plain.RecordHeader[:]) && !strings.HasPrefix(preface, string(plain.RecordHeader[:])) {
			_, _ = io.WriteString(raw, useHTTPS) // the handshake has failed anyway
		}
		return nil, nil, err
	}
	info := credentials.TLSInfo{State: secure.ConnectionState(), CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}
	if !mayBeHTTP {
		return secure, info, nil
	}
	id, _ := g.source.Peer(info.State) // empty without a certificate
	if id.Name == "" || info.State.NegotiatedProtocol != tlsconf.ALPNgRPC {
		return nil, nil, &httpHandoff{secure, id.Name}
	}
	// Browsers and curl offer both protocols, and so do load balancers that carry gRPC.
	conn, isGRPC, err := firstRequest(secure, g.streams)
	if err == nil && !isGRPC {
		return nil, nil, &httpHandoff{conn, id.Name}
	}
	return conn, info, err
}

// expectPreface reads until conn has sent the preface or something else, and returns a connection that
// replays those bytes. A whole HTTP/1.0 request can be shorter than the preface.
func (g protocolDetector) expectPreface(conn net.Conn) (net.Conn, error) {
	prefix := make([]byte, 0, len(preface))
	for len(prefix) < len(preface) && strings.HasPrefix(preface, string(prefix)) {
		n, err := conn.Read(prefix[len(prefix):len(preface)])
		if n == 0 && err != nil {
			return nil, err
		}
		prefix = prefix[:len(prefix)+n]
	}
	switch {
	case string(prefix) == preface:
		return &replayConn{conn, prefix}, nil
	case g.http && canBeginMethod(prefix):
		return nil, &httpHandoff{conn: &replayConn{conn, prefix}}
	}
	return nil, fmt.Errorf("this is not HTTP/2: %q", prefix)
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
	if a.prefix = a.prefix[n:]; len(a.prefix) == 0 {
		a.prefix = nil
	}
	return n, nil
}
