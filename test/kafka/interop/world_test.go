package interop_test

import (
	"crypto/sha256"
	"errors"
	"flag"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/test/harness"
)

var bin = flag.String("bin", "../../../bin", "the `folder` with logd and logproxy")

const (
	token  = "0123456789abcdef0123456789abcdef"
	policy = `p, admin, *, admin
p, nodes, *, join
g, node1, nodes
g, node2, nodes
g, node3, nodes
p, users, *, produce
p, users, *, consume
g, proxy1, users
g, proxy2, users
g, alice, users
g, app:shop, users
g, client, users
p, proxy1, *, manage
p, proxy2, *, manage
p, proxy1, *, impersonate
p, proxy2, *, impersonate
p, proxy3, *, impersonate
`
	kafkaPort  = "25100"
	tappedPort = "25101"
)

// world is three nodes, two sidecars and a gateway.
type world struct {
	*harness.Cluster
	began    time.Time
	sidecars [2]string // their addresses for Kafka's clients
	gateway  string    // needs TLS, with token or a certificate
	tap      *tap      // leads to the first sidecar
}

func start(t *testing.T) *world {
	t.Helper()
	cluster, err := harness.New(harness.Options{
		Bin:        *bin,
		Dir:        t.TempDir(),
		Heartbeat:  time.Second,
		NodeConfig: fmt.Sprintf("acl { policy = %q }\n", writeFile(t, policy)),
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, cluster.Close())
		for _, p := range cluster.Processes() {
			logOnFailure(t, p)
		}
	})
	w := &world{Cluster: cluster, began: time.Now()}
	w.sidecars = [2]string{w.addProxy(t), w.addProxy(t)}
	w.gateway = w.addProxy(t)
	w.secure(t, w.Proxy[2])
	tapped := net.JoinHostPort(w.Host(101), tappedPort)
	w.tap = startTap(t, tapped)
	w.Proxy[0].Args = append(w.Proxy[0].Args, "-kafka", tapped+"="+w.tap.address)
	w.up(t)
	return w
}

func (w *world) addProxy(t *testing.T) (broker string) {
	t.Helper()
	p, err := w.AddProxy("")
	require.NoError(t, err)
	host, _, err := net.SplitHostPort(p.Addr)
	require.NoError(t, err)
	broker = net.JoinHostPort(host, kafkaPort)
	p.Args = append(p.Args, "-kafka", broker)
	return broker
}

// secure gives the proxy's listener TLS and token.
func (w *world) secure(t *testing.T, p *harness.Proxy) {
	t.Helper()
	tokens := writeFile(t, fmt.Sprintf("%x alice\n", sha256.Sum256([]byte(token))))
	cert := w.Cert(p.Name)
	listener := fmt.Sprintf(`listener {
  token_file = %q
  tls {
    ca_file   = %q
    cert_file = %q
    key_file  = %q
  }`, tokens, cert.CA, cert.Cert, cert.Key)
	testutil.ReplaceFile(t, p.Config, strings.Replace(testutil.ReadFile(t, p.Config), "listener {", listener, 1))
}

// up starts the stopped processes, and waits until all can serve.
func (w *world) up(t *testing.T) {
	t.Helper()
	require.NoError(t, w.Start())
	require.NoError(t, w.Ready(testutil.Context(t, timeout)))
}

func (w *world) leader(t *testing.T) *harness.Node {
	t.Helper()
	leader, err := w.Leader(testutil.Context(t, timeout))
	require.NoError(t, err)
	return leader
}

// requests returns how many Kafka requests of the first sidecar have all the given label values.
func (w *world) requests(t *testing.T, labels ...string) (sum float64) {
	t.Helper()
	for series, value := range testutil.Scrape(t.Context(), t, w.Proxy[0].Admin) {
		if strings.HasPrefix(series, "logproxy_kafka_requests_total") && len(testutil.LinesWith(series, labels...)) > 0 {
			sum += value
		}
	}
	return sum
}

func writeFile(t *testing.T, text string) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "file")
	testutil.ReplaceFile(t, path, text)
	return path
}

func startUntilCleanup(t *testing.T, p *harness.Process) {
	t.Helper()
	p.Log = filepath.Join(t.TempDir(), "log")
	require.NoError(t, p.Start())
	t.Cleanup(func() {
		_ = p.Kill() // it may have ended
		logOnFailure(t, p)
	})
}

func logOnFailure(t *testing.T, p *harness.Process) {
	t.Helper()
	if t.Failed() {
		t.Logf("the end of the log of %s:\n%s", p.Name, p.Tail(30))
	}
}

func until(t *testing.T, what string, isDone func() bool) {
	t.Helper()
	require.NoError(t, harness.Within(t.Context(), timeout, what, func() error {
		if isDone() {
			return nil
		}
		return errors.New("not yet")
	}))
}
