package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"sync"
	"time"
)

// peerCerts remembers each node's last certificate, by name. Entries of removed nodes stay until there are too many.
type peerCerts struct {
	mu     sync.Mutex
	byName map[string]*x509.Certificate // guarded by mu
}

// maxPeerCerts bounds the entries of peerCerts. Names come from certificates of our own CA.
const maxPeerCerts = 256

// watch changes conf so that each verified handshake records the certificate of the named node.
func (p *peerCerts) watch(name string, conf *tls.Config) *tls.Config {
	verify := conf.VerifyConnection
	conf.VerifyConnection = func(cs tls.ConnectionState) error {
		// Verification comes first, or any server at the node's address could put its certificate on the admin page.
		if err := verify(cs); err != nil {
			return err
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.byName == nil || len(p.byName) >= maxPeerCerts && p.byName[name] == nil {
			p.byName = map[string]*x509.Certificate{}
		}
		p.byName[name] = cs.PeerCertificates[0]
		return nil
	}
	return conf
}

// of returns the last certificate of the named node, or nil.
func (p *peerCerts) of(name string) *x509.Certificate {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byName[name]
}

// expiry returns when the named node's last certificate expires, or nil if there is none.
func (p *peerCerts) expiry(name string) *time.Time {
	if c := p.of(name); c != nil {
		return &c.NotAfter
	}
	return nil
}
