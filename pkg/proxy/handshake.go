package proxy

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/logd-io/logd/pkg/internal/netlimit"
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
	credentials.TransportCredentials
	tls     *tls.Config // nil: plaintext
	http    bool        // the HTTP door is enabled
	streams int         // limit of concurrent streams on an HTTP/2 connection of the door
}

// newProtocolDetector returns the handshake of the listener. If source is nil, it is plaintext.
func (p *Proxy) newProtocolDetector(source *tlsconf.Source) protocolDetector {
	g := protocolDetector{TransportCredentials: insecure.NewCredentials(), http: p.cfg.Listener.HTTP, streams: p.httpStreams()}
	switch {
	case source == nil:
		return g
	case g.http:
		g.tls = source.SharedServer(p.tokens != nil, tlsconf.RoleClient, tlsconf.RoleAdmin)
	default:
		g.tls = source.Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleClient, tlsconf.RoleAdmin)
	}
	g.TransportCredentials = credentials.NewTLS(g.tls)
	return g
}

// httpHandoff is the error that carries an HTTP client's connection out of gRPC's handshake.
type httpHandoff struct {
	conn   net.Conn
	caller string // empty without a certificate
}

func (*httpHandoff) Error() string { return "the client speaks HTTP, not gRPC" }

// ServerHandshake runs under the deadline that gRPC has set.
func (g protocolDetector) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if g.tls == nil {
		conn, err := g.expectPreface(raw)
		if err != nil {
			return nil, nil, err
		}
		return g.TransportCredentials.ServerHandshake(conn)
	}
	// gRPC's own handshake would refuse a client without ALPN, and many HTTP clients do not use ALPN.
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
	id, _ := tlsconf.Peer(info.State) // empty without a certificate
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

// dispatchCredentials is the outermost handshake of the gRPC server. It passes HTTP connections to the function take.
type dispatchCredentials struct {
	credentials.TransportCredentials
	take func(*netlimit.Conn, *httpHandoff)
	// When this context ends, the open handshakes are aborted. Otherwise stopping the gRPC server would wait for them,
	// and browsers open connections in advance and send nothing on them.
	stopping context.Context //nolint:containedctx // an event, not a request
}

func (f dispatchCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c := raw.(*handshakeConn)
	defer context.AfterFunc(f.stopping, func() { _ = c.Close() })() // the handshake gets the error
	conn, info, err := f.TransportCredentials.ServerHandshake(c.Conn)
	if client, ok := errors.AsType[*httpHandoff](err); ok {
		c.dispatched = true
		f.take(c.Conn, client)
		return nil, nil, credentials.ErrConnDispatched
	}
	return conn, info, err
}

// dispatchListener is the listener of a server that uses dispatchCredentials.
type dispatchListener struct{ acceptListener }

func (l dispatchListener) Accept() (net.Conn, error) {
	c, err := l.acceptListener.Accept()
	if err != nil {
		return nil, err
	}
	return &handshakeConn{Conn: c.(*netlimit.Conn)}, nil
}

// handshakeConn is a connection as the goroutine of gRPC's handshake sees it.
type handshakeConn struct {
	*netlimit.Conn
	dispatched bool
}

// SetDeadline leaves a dispatched connection alone. gRPC clears the deadline after every
// handshake, and would clear the one that the HTTP server has set meanwhile.
func (a *handshakeConn) SetDeadline(t time.Time) error {
	if a.dispatched {
		return nil
	}
	return a.Conn.SetDeadline(t)
}
