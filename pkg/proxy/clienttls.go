package proxy

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
)

// tls12Suites are the cipher suites for clients with TLS 1.2. Like all of TLS 1.3, they have forward secrecy (ECDHE) and
// authenticated encryption (AEAD). HTTP/2 requires both.
var tls12Suites = []uint16{
	tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
	tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
}

// errOldTLS marks the failed handshake of a client that offers no version or no cipher suite that the listener accepts.
var errOldTLS = errors.New("the client's TLS is too old")

// clientTLS secures the connections of gRPC, HTTP and Kafka's clients. Only it applies listener.tls_min_version: Raft, the
// nodes and the admin ports get their configurations from package tlsconf too, and must keep TLS 1.3.
type clientTLS struct {
	base        *tls.Config // from a tlsconf.Source
	allowsTLS12 bool
}

func (p *Proxy) newClientTLS(base *tls.Config) *clientTLS {
	return &clientTLS{base: base, allowsTLS12: p.cfg.Listener.TLSMinVersion == "1.2"}
}

// handshake returns the secure connection, and what its client has offered. After an error, hello may be nil.
func (c *clientTLS) handshake(raw net.Conn) (secure *tls.Conn, hello *tls.ClientHelloInfo, err error) {
	// The callback writes a variable of this handshake, so concurrent ones cannot share the configuration.
	conf := c.base.Clone()
	conf.GetConfigForClient = func(offered *tls.ClientHelloInfo) (*tls.Config, error) {
		hello = offered
		return c.configFor(offered)
	}
	secure = tls.Server(raw, conf)
	if err := secure.Handshake(); err != nil {
		return nil, hello, c.explain(hello, err)
	}
	return secure, hello, nil
}

func (c *clientTLS) configFor(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	conf, err := c.base.GetConfigForClient(hello)
	if err != nil || !c.allowsTLS12 {
		return conf, err
	}
	// Handshakes share the configuration, so it must not change.
	conf = conf.Clone()
	conf.MinVersion = tls.VersionTLS12
	conf.CipherSuites = tls12Suites
	return conf, nil
}

// explain adds the remedy to the error of a handshake, if the client's TLS is too old. configFor could refuse such a
// client itself, but the client would then get the alert "internal error" instead of "protocol version".
func (c *clientTLS) explain(hello *tls.ClientHelloInfo, err error) error {
	if hello == nil || slices.Contains(hello.SupportedVersions, tls.VersionTLS13) {
		return err
	}
	isAccepted := func(suite uint16) bool { return slices.Contains(tls12Suites, suite) }
	var remedy string
	switch {
	case !slices.Contains(hello.SupportedVersions, tls.VersionTLS12):
		remedy = "it offers neither 1.2 nor 1.3, and listener.tls_min_version cannot be below 1.2: upgrade the client"
	case !c.allowsTLS12:
		remedy = "it offers at most 1.2, but this listener needs 1.3: let the client use 1.3, or set listener.tls_min_version to 1.2"
	case !slices.ContainsFunc(hello.CipherSuites, isAccepted):
		remedy = "listener.tls_min_version admits 1.2 only with ECDHE and either AES-GCM or ChaCha20-Poly1305: enable such a cipher suite in the client"
	default:
		return err
	}
	return fmt.Errorf("%w: %s (%w)", errOldTLS, remedy, err)
}
