package revoked

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/internal/base/net/netlimit"
)

// Source is what this package needs of a *tlsconf.Source.
type Source interface {
	PeerName(tls.ConnectionState) (string, error)
	SetPeerCheck(func(cert *x509.Certificate, name string) error)
}

// Enforce makes the handshakes of a source fail for revoked peers. The peer then gets a TLS alert, and our log names the cause.
func (f *File) Enforce(source Source) {
	if f == nil {
		return
	}
	source.SetPeerCheck(func(cert *x509.Certificate, name string) error {
		return f.List().Check(Holder{Name: name, Key: KeyOf(cert)})
	})
}

// trackPeer closes raw when the certificate in state is revoked. It tracks nothing if there is none.
func (f *File) trackPeer(raw net.Conn, source Source, state tls.ConnectionState) (untrack func() bool, _ error) {
	if len(state.PeerCertificates) == 0 {
		return func() bool { return true }, nil
	}
	name, err := source.PeerName(state)
	if err != nil {
		return nil, err
	}
	// Closing the TLS connection could block, since that writes to the peer.
	return f.Track(Holder{Name: name, Key: KeyOf(state.PeerCertificates[0])}, func() { _ = raw.Close() })
}

// TrackAccepted closes a connection of a netlimit.Listener when its peer's certificate is revoked. state is from a handshake
// with source. After an error, the caller closes the connection.
func (f *File) TrackAccepted(raw net.Conn, source Source, state tls.ConnectionState) error {
	if f == nil {
		return nil
	}
	untrack, err := f.trackPeer(raw, source, state)
	if err != nil {
		return err
	}
	raw.(*netlimit.Conn).OnClose(func() { untrack() })
	return nil
}

// TrackDialled prepares a client's handshake on raw, with a configuration from source. The handshake must use both results. The
// connection closes when the server's certificate is revoked. Otherwise a leader would go on sending its log to a stolen node.
func (f *File) TrackDialled(raw net.Conn, source Source, conf *tls.Config) (net.Conn, *tls.Config) {
	if f == nil {
		return raw, conf
	}
	conn := &dialled{Conn: raw}
	tracking := conf.Clone()
	tracking.VerifyConnection = func(state tls.ConnectionState) error {
		if err := conf.VerifyConnection(state); err != nil {
			return err
		}
		return conn.track(f, source, state)
	}
	return conn, tracking
}

// dialled is a connection that is untracked when it closes.
type dialled struct {
	net.Conn
	untrack  atomic.Pointer[func() bool]
	isClosed atomic.Bool
}

func (c *dialled) track(f *File, source Source, state tls.ConnectionState) error {
	untrack, err := f.trackPeer(c.Conn, source, state)
	if err != nil {
		return err
	}
	c.untrack.Store(&untrack)
	if c.isClosed.Load() { // a timeout has closed it during the handshake, and found nothing to untrack
		untrack()
		return net.ErrClosed
	}
	return nil
}

func (c *dialled) Close() error {
	c.isClosed.Store(true)
	if untrack := c.untrack.Load(); untrack != nil {
		(*untrack)()
	}
	return c.Conn.Close()
}

// Credentials is credentials.NewTLS for a gRPC client whose connections are tracked as by TrackDialled.
func (f *File) Credentials(source Source, conf *tls.Config) credentials.TransportCredentials {
	plain := credentials.NewTLS(conf)
	if f == nil {
		return plain
	}
	return &trackingCredentials{TransportCredentials: plain, file: f, source: source, conf: conf}
}

type trackingCredentials struct {
	credentials.TransportCredentials
	file   *File
	source Source
	conf   *tls.Config
}

func (c *trackingCredentials) Clone() credentials.TransportCredentials { return c } // it is immutable

func (c *trackingCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, conf := c.file.TrackDialled(raw, c.source, c.conf)
	secure, info, err := credentials.NewTLS(conf).ClientHandshake(ctx, authority, conn)
	if err != nil {
		_ = conn.Close() // gRPC would close only raw
	}
	return secure, info, err
}
