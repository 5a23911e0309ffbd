package interop_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// HTTP and gRPC reach logd serve through one TLS port of a balancer, and only with the token.
//
//docs:run docs/sidecar/reverse-proxies.md serve, client
func TestSystemTLSBalancer(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	for _, program := range []string{"nginx", "haproxy"} {
		t.Run(program, func(t *testing.T) {
			t.Parallel()
			dir, backend := t.TempDir(), testutil.UnusedAddr(t)
			site := filepath.Join(dir, "site.pem")
			testutil.ReplaceFile(t, site, selfSigned(t, "127.0.0.1"))
			env := []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "SSL_CERT_FILE=" + site, "CURL_CA_BUNDLE=" + site, "no_proxy=*"}
			serve := strings.Replace(documented(t, "sh serve"), "127.0.0.1:8410", backend, 1)
			startListener(t, &harness.Process{
				Name: "serve", Path: "/bin/sh", Args: []string{"-c", "cd " + dir + " && LOGD_PORTS_ADMIN=0 exec " + serve},
				Env: env, Log: filepath.Join(dir, "log"),
			}, backend)
			front := startFront(t, program, strings.ReplaceAll(documented(t, program+" tls"), "/etc/ssl/private/site.pem", site), backend)
			shell := func(script string) string {
				cmd := exec.CommandContext(testutil.Context(t, bound), "sh", "-ec", strings.ReplaceAll(script, "logd.example.net:9410", front))
				cmd.Dir, cmd.Env = dir, env
				return testutil.Output(t, cmd)
			}
			require.Equal(t, documented(t, "text"), shell(documented(t, "sh client")))

			const records = " https://logd.example.net:9410/v1/topics/orders/records"
			require.Equal(t, "401", shell("curl -s -o /dev/null -w '%{http_code}' -d hello"+records))
			require.Contains(t, shell("! logd consume -address https://logd.example.net:9410 -topic orders 2>&1"), "token")

			const curl = `curl -sSf -H "Authorization: Bearer $(cat data/token)" `
			header := strings.Repeat("x", 7000)
			shell(curl + "-d v -H 'Host: logd.example.net' -H 'Logd-Header-trace_id: " + header + "'" + records)
			require.Contains(t, shell(curl+"-i"+records+"/1"), header)

			testutil.ReplaceFile(t, filepath.Join(dir, "lines"), strings.Repeat(`{"value":"`+header+"\"}\n", 300))
			require.Contains(t, shell(curl+"--data-binary @lines -H 'Content-Type: application/x-ndjson'"+records), `"count":300`)
		})
	}
}

// selfSigned returns a certificate for the IP address, followed by its key.
func selfSigned(t *testing.T, ip string) string {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "site"}, IPAddresses: []net.IP{net.ParseIP(ip)},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	require.NoError(t, err)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})) +
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
}
