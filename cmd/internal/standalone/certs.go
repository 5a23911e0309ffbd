package standalone

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const (
	clusterName = "serve"
	proxyName   = "proxy"
	// renewBefore leaves months to notice a renewal that fails, and comes before any alert about expiry.
	renewBefore = tlsconf.DefaultCertValidity / 3
)

// certificate returns the files of the internal certificate with that role.
func (d dir) certificate(role tlsconf.Role) config.TLS {
	return config.TLS{CAFile: d.generated("ca.pem"), CertFile: d.generated(string(role) + ".pem"), KeyFile: d.generated(string(role) + "-key.pem")}
}

// renewCertificates makes every internal certificate that is missing, corrupt or near its expiry. The node and the
// proxy notice the new files by themselves.
func (d dir) renewCertificates(nodeName string) error {
	caKey := d.generated("ca-key.pem")
	if err := renewCA(d.generated("ca.pem"), caKey); err != nil {
		return err
	}
	for role, name := range map[tlsconf.Role]string{tlsconf.RoleStorage: nodeName, tlsconf.RoleProxy: proxyName, tlsconf.RoleAdmin: "admin"} {
		f := d.certificate(role)
		holder := tlsconf.Identity{Cluster: clusterName, Role: role, Name: name}
		if src, err := tlsconf.Load(tlsconf.Files{CA: f.CAFile, Cert: f.CertFile, Key: f.KeyFile}); err == nil && src.Identity() == holder {
			if leaf, _ := src.Certificates(); time.Until(leaf.NotAfter) > renewBefore {
				continue
			}
		}
		if err := tlsconf.CreateCert(tlsconf.CertParams{
			CAFile: f.CAFile, CAKeyFile: caKey, Identity: holder, IPs: []net.IP{net.ParseIP(loopback)},
			CertFile: f.CertFile, KeyFile: f.KeyFile, Force: true,
		}); err != nil {
			return err
		}
	}
	return nil
}

// renewCA makes sure that the CA outlives a new certificate. It keeps the CA's private key and subject, so that the old and
// the new CA accept each other's certificates, whichever part reloads first.
func renewCA(certFile, keyFile string) error {
	cert, _ := files.Read(certFile, files.MaxText) // a file that cannot be read gives no pair
	key, _ := files.Read(keyFile, files.MaxText)
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil || pair.Leaf.CheckSignatureFrom(pair.Leaf) != nil || !isPrivate(keyFile) {
		return tlsconf.CreateCA(tlsconf.CAParams{Cluster: clusterName, CertFile: certFile, KeyFile: keyFile, Force: true})
	}
	ca := pair.Leaf
	now := time.Now()
	if now.After(ca.NotBefore) && ca.NotAfter.Sub(now) > tlsconf.DefaultCertValidity {
		return nil
	}
	ca.SerialNumber = nil
	ca.NotBefore = now.AddDate(0, 0, -1)
	ca.NotAfter = now.Add(tlsconf.DefaultCAValidity)
	der, err := x509.CreateCertificate(rand.Reader, ca, ca, ca.PublicKey, pair.PrivateKey)
	if err != nil {
		return err
	}
	return writeIfChanged(certFile, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
}

// isPrivate returns whether tlsconf accepts the mode of a private key. A copy or Kubernetes' fsGroup can widen the mode.
func isPrivate(keyFile string) bool {
	info, err := os.Stat(keyFile)
	return err == nil && files.CheckSecretMode(keyFile, info.Mode()) == nil
}
