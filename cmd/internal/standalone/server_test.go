package standalone

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const timeout = time.Minute

// fixture is a server's directory and configuration, and the server while it runs.
type fixture struct {
	*Server
	t                    *testing.T
	data, file, variable string
	stop                 func()
}

func newFixture(t *testing.T, settings string) *fixture {
	f := &fixture{t: t, data: t.TempDir(), file: filepath.Join(t.TempDir(), "serve.hcl")}
	testutil.ReplaceFile(t, f.file, settings)
	return f
}

func (f *fixture) open() (*Server, error) {
	load := func() (config.Serve, error) {
		return config.LoadServe(config.From{Paths: []string{f.file}, Flags: map[string]string{
			"data_dir": f.data, "listener.address": "127.0.0.1:0", "ports.admin": "0",
		}})
	}
	conf, err := load()
	require.NoError(f.t, err)
	if err := Check(conf, f.variable); err != nil {
		return nil, err
	}
	return Open(conf, Deps{Logger: hclog.NewNullLogger(), Token: f.variable, Load: load})
}

func (f *fixture) start() *fixture {
	f.t.Helper()
	s, err := f.open()
	require.NoError(f.t, err)
	stop := testutil.Start(f.t.Context(), s.Run)
	f.Server, f.stop = s, sync.OnceFunc(func() { require.NoError(f.t, errors.Join(stop(), s.Close())) })
	f.t.Cleanup(f.stop)
	f.await(testutil.OneShot(), "http://"+s.AdminAddr()+"/readyz", "", http.StatusOK)
	return f
}

func (f *fixture) await(client *http.Client, url, token string, code int) {
	f.t.Helper()
	testutil.Eventually(f.t, timeout, func() error {
		page, err := testutil.Fetch(f.t.Context(), client, url, "Authorization", "Bearer "+token)
		if err == nil && page.Code != code {
			err = fmt.Errorf("%s: %v", url, page)
		}
		return err
	})
}

func (f *fixture) awaitToken(token string, code int) {
	f.t.Helper()
	f.await(testutil.OneShot(), "http://"+f.Addr()+"/v1/topics", token, code)
}

func (f *fixture) send(method, path, body string) {
	f.t.Helper()
	req, err := http.NewRequestWithContext(f.t.Context(), method, "http://"+f.Addr()+path, strings.NewReader(body))
	require.NoError(f.t, err)
	resp, err := testutil.OneShot().Do(req)
	require.NoError(f.t, err)
	defer resp.Body.Close()
	require.Less(f.t, resp.StatusCode, 300)
}

const records = "/v1/topics/orders/records"

func TestMovedDirectoryWithTakenPorts(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "")
	require.NoError(t, os.Mkdir(filepath.Join(f.data, "lost+found"), 0))
	f.start().send("POST", records, "hello")
	require.Empty(t, f.node.GossipAddr()+f.proxy.GossipAddr()+f.proxy.AdminAddr())
	f.stop()

	for _, addr := range []string{f.node.Addr(), f.AdminAddr()} {
		if lis, err := net.Listen("tcp", addr); err == nil { // otherwise it is taken already
			defer lis.Close()
		}
	}
	moved := filepath.Join(t.TempDir(), "new place")
	require.NoError(t, os.Rename(f.data, moved))
	f.data = moved
	require.Equal(t, "hello", testutil.Get(t.Context(), t, "http://"+f.start().Addr()+records+"/0").Body)
	f.send("DELETE", "/v1/topics/orders", "")
}

// snapshot returns the content of all files below root.
func snapshot(t *testing.T, root string) map[string]string {
	all := map[string]string{}
	require.NoError(t, filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			all[path] = testutil.ReadFile(t, path)
		}
		return err
	}))
	return all
}

func TestSecondProcessChangesNothing(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "").start()
	before := snapshot(t, f.dir.generated(""))
	f.variable = rand.Text()
	_, err := f.open()
	require.ErrorContains(t, err, "in use by another logd process")
	require.Equal(t, before, snapshot(t, f.dir.generated("")))
}

func TestOtherDirectoriesAreRefused(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "")
	dev := f.data
	c, err := devcluster.Start(devcluster.Options{Dir: dev, Nodes: 1, AnyPort: true})
	require.NoError(t, err)
	require.NoError(t, errors.Join(c.Ready(testutil.Context(t, timeout)), c.Close()))
	refused := func(data, why string) {
		before := snapshot(t, dev)
		f.data = data
		_, err := f.open()
		require.ErrorContains(t, err, why)
		require.True(t, maps.Equal(before, snapshot(t, dev)), "files have changed")
	}
	refused(dev, "a directory of logd dev")
	refused(filepath.Join(dev, "node1"), "start it with logd agent")
	require.NoError(t, os.RemoveAll(filepath.Join(dev, "tls")))
	refused(dev, "Did you mean "+filepath.Join(dev, "node1"))
}

// A directory in the place of a file stops the first start just before it writes that file.
func TestInterruptedFirstStart(t *testing.T) {
	t.Parallel()
	for _, file := range []string{
		"serve/lock", "token", "serve/token-hashes", "serve/policy.csv", "serve/ca-key.pem", "serve/ca.pem",
		"serve/storage-key.pem", "serve/storage.pem", "serve/proxy.pem", "node-id.tmp", "addrs.json.tmp",
	} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, "listener { allow_plaintext = true }")
			require.NoError(t, os.MkdirAll(filepath.Join(f.data, file, "obstacle"), 0o700))
			_, err := f.open()
			require.Error(t, err)
			require.NoError(t, os.RemoveAll(filepath.Join(f.data, file)))
			token, err := Token(t.Context(), f.start().data, false)
			require.NoError(t, err)
			f.awaitToken(token, http.StatusOK)
		})
	}
}

func TestTokenRotation(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "listener { allow_plaintext = true }").start()
	first, err := Token(t.Context(), f.data, false)
	require.NoError(t, err)
	f.awaitToken(first, http.StatusOK)
	second, err := Token(t.Context(), f.data, true)
	require.NoError(t, err)
	f.awaitToken(second, http.StatusOK)
	f.awaitToken(first, http.StatusUnauthorized)

	third := rand.Text()
	testutil.ReplaceFile(t, f.TokenPlace(), "\ufeff"+second+"\r\n"+third+"\r\n")
	_, err = f.Reload()
	require.NoError(t, err)
	testutil.ReplaceFile(t, f.TokenPlace(), "")
	_, err = f.Reload()
	require.ErrorContains(t, err, "the file is empty")
	f.awaitToken(second, http.StatusOK)
	f.awaitToken(third, http.StatusOK)
}

func TestTokenFromVariable(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "")
	f.variable = "secret"
	_, err := f.open()
	require.ErrorContains(t, err, "LOGD_TOKEN: the token has 6 characters")

	f.variable = rand.Text()
	f.start().awaitToken(f.variable, http.StatusOK)
	require.Equal(t, http.StatusUnauthorized, testutil.Get(t.Context(), t, "http://"+f.Addr()+"/v1/topics").Code, "also on loopback")
	_, err = Token(t.Context(), f.data, true)
	require.ErrorContains(t, err, "takes its tokens from LOGD_TOKEN")
	f.stop()
	for path, text := range snapshot(t, f.data) {
		require.False(t, strings.Contains(text, f.variable), path)
	}
}

func TestOwnTokensAndPolicy(t *testing.T) {
	t.Parallel()
	tokens, policy := filepath.Join(t.TempDir(), "tokens"), filepath.Join(t.TempDir(), "policy.csv")
	testutil.ReplaceFile(t, tokens, fmt.Sprintf("%x shop\n", sha256.Sum256([]byte("of-shop"))))
	testutil.ReplaceFile(t, policy, "p, proxy, *, impersonate\np, shop, default, consume\n")
	f := newFixture(t, fmt.Sprintf("listener {\nallow_plaintext = true\ntoken_file = %q\n}\nacl { policy = %q }", tokens, policy)).start()
	f.await(testutil.OneShot(), "http://"+f.Addr()+"/v1/topics/default/records", "of-shop", http.StatusOK)
	f.await(testutil.OneShot(), "http://"+f.Addr()+records, "of-shop", http.StatusForbidden)
}

// writeServerCertificate writes a self-signed certificate without a role, and returns a client that trusts only it.
func writeServerCertificate(t *testing.T, certFile, keyFile string) *http.Client {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	cert := &x509.Certificate{NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.ParseIP(loopback)}}
	der, err := x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)
	require.NoError(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	text, roots := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	testutil.ReplaceFile(t, certFile, string(text))
	testutil.ReplaceFile(t, keyFile, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER})))
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}}
}

func TestServerCertificateReloads(t *testing.T) {
	t.Parallel()
	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	f := newFixture(t, fmt.Sprintf("listener {\ntls {\ncert_file = %q\nkey_file = %q\n}\n}", cert, key))
	_, err := f.open()
	require.ErrorContains(t, err, "listener.tls.cert_file")
	require.Empty(t, snapshot(t, f.data))

	client := writeServerCertificate(t, cert, key)
	url := "https://" + f.start().Addr() + "/v1/topics"
	token, err := Token(t.Context(), f.data, false)
	require.NoError(t, err)
	f.await(client, url, "wrong", http.StatusUnauthorized)
	f.await(writeServerCertificate(t, cert, key), url, token, http.StatusOK)
}

func TestReloadAndMetrics(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "").start()
	const live = "retain { age = \"7d\" }\nlimits { request_rate = 1000 }\n"
	testutil.ReplaceFile(t, f.file, live+`drain_delay = "1s"`)
	_, err := f.Reload()
	require.ErrorContains(t, err, "a restart is needed for drain_delay")
	require.Subset(t, testutil.Scrape(t.Context(), t, f.AdminAddr()), map[string]float64{
		"logd_config_last_reload_successful": 0, "logproxy_ready": 1,
	})

	testutil.ReplaceFile(t, f.file, live)
	result, err := f.Reload()
	require.NoError(t, err)
	require.Equal(t, []string{"limits.request_rate", "retain.age"}, result.Changed)
}

func TestRenewalWhileServing(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "").start()
	for _, role := range []tlsconf.Role{tlsconf.RoleStorage, tlsconf.RoleProxy} {
		require.NoError(t, os.Remove(f.dir.certificate(role).CertFile))
	}
	_, err := f.Reload()
	require.NoError(t, err)
	f.send("POST", records, "hello")
}
