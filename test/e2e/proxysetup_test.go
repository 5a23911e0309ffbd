package e2e_test

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// awaitProxyPage waits until a page of the proxy's admin server contains text.
func (w *world) awaitProxyPage(p *harness.Proxy, path, text string) {
	w.t.Helper()
	w.until(p.Name+path+" says "+text, func() error {
		page, err := testutil.Fetch(w.ctx, http.DefaultClient, "http://"+p.Admin+path)
		if err == nil && !strings.Contains(page.Body, text) {
			return errors.New(page.Body)
		}
		return err
	})
}

// startProxyFromFlags starts another proxy, without its configuration file.
func (w *world) startProxyFromFlags(flags ...string) *harness.Proxy {
	w.t.Helper()
	p, err := w.AddProxy("")
	require.NoError(w.t, err)
	host, _, err := net.SplitHostPort(p.Admin)
	require.NoError(w.t, err)
	cert := w.Cert(p.Name)
	p.Args = append([]string{
		"agent", "-listener-address", p.Addr, "-admin-address", p.Admin, "-gossip-address", host + ":0",
		"-upstream-tls-ca-file", cert.CA, "-upstream-tls-cert-file", cert.Cert, "-upstream-tls-key-file", cert.Key,
	}, flags...)
	require.NoError(w.t, p.Start())
	return p
}

// gossipKeyFile returns a file with the cluster's gossip key.
func (w *world) gossipKeyFile() string {
	_, key, _ := w.Gossip()
	file := filepath.Join(w.Dir(), "flag-gossip.key")
	testutil.ReplaceFile(w.t, file, key)
	return file
}

func TestAProxyWithoutAFileReadsInItsZone(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil, withLongHeartbeat)
	for _, n := range w.Nodes {
		editFile(t, n.Config, func(text string) string { return text + fmt.Sprintf("zone = %q\n", "of-"+n.Name) })
	}
	w.up()
	require.NoError(t, produceUnary(w.ctx, w.naive()))
	local, seed := w.follower(), w.leader()
	host, port, err := net.SplitHostPort(seed.RPC)
	require.NoError(t, err)
	for _, discovery := range [][]string{
		{"-gossip-retry-join", seed.Gossip, "-gossip-key-file", w.gossipKeyFile()},
		{"-discovery-dns-name", host, "-discovery-dns-port", port},
		{"-discovery-static-nodes", seed.RPC},
	} {
		p := w.startProxyFromFlags(append(discovery, "-zone", "of-"+local.Name)...)
		w.awaitProxyPage(p, "/api/status", "reads go to "+local.Name+" in zone of-"+local.Name)
		require.NoError(t, consumeUnary(w.ctx, w.naiveTo(p)))
	}
	require.NoError(t, local.Kill())
	for _, p := range w.Proxy[1:] {
		require.NoError(t, consumeUnary(w.ctx, w.naiveTo(p)))
	}
}

func TestAProxyWaitsForItsJoinList(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	file := filepath.Join(w.Dir(), "join.hcl")
	testutil.ReplaceFile(t, file, "gossip { retry_join = [] }")
	p := w.startProxyFromFlags("-config", file, "-gossip-key-file", w.gossipKeyFile())
	w.awaitProxyPage(p, "/readyz", "gossip.retry_join is empty")

	testutil.ReplaceFile(t, file, fmt.Sprintf("gossip { retry_join = [%q,] }", w.Nodes[0].Gossip))
	require.NoError(t, p.Signal(syscall.SIGHUP))
	require.NoError(t, w.ProxyReady(w.ctx, p))
	require.NoError(t, produceUnary(w.ctx, w.naiveTo(p)))
}

func TestASidecarWhoseCallsAreAllDeniedIsNotReady(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	p := prepareACLCluster(t, strings.Replace(aliceAndBobPolicy, "g, proxy1, speakers\n", "", 1))
	require.NoError(t, p.Start())
	p.awaitProxyPage(p.proxy, "/readyz", "impersonate")
	require.Zero(t, p.gauge(p.proxy.Admin, "logproxy_ready"))

	p.writePolicy(aliceAndBobPolicy)
	require.NoError(t, p.Ready(p.ctx))
	p.awaitProxyPage(p.proxy, "/metrics", "\nlogproxy_ready 1")

	p.writePolicy(basePolicy) // it may act as its principal, which may do nothing
	p.awaitProxyPage(p.proxy, "/readyz", "the nodes would deny every call")
}

func TestTheLeanMetricsServeTheShippedAlerts(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	lean := w.startProxyFromFlags("-admin-metrics", "lean", "-gossip-retry-join", w.Nodes[0].Gossip, "-gossip-key-file", w.gossipKeyFile())
	require.NoError(t, w.ProxyReady(w.ctx, lean))
	names := func(p *harness.Proxy) (ofEachSeries []string) {
		require.NoError(t, produceUnary(w.ctx, w.naiveTo(p)))
		w.awaitProxyPage(p, "/metrics", "\nlogproxy_requests_total")
		return regexp.MustCompile(`(?m)^\w+`).FindAllString(testutil.Get(w.ctx, t, "http://"+p.Admin+"/metrics").Body, -1)
	}
	all, few := names(w.proxy), names(lean)
	require.Less(t, len(few), 145)
	require.Contains(t, all, "logproxy_gossip_health_score")
	rules := testutil.ReadFile(t, filepath.Join("..", "..", "deploy", "prometheus", "rules.yaml"))
	// A proxy has these only with tokens or issuers. TestTheLeanSetHasTheSeriesOfTheAlerts, in pkg/proxy, covers them.
	optional := []string{"logproxy_token_expiry_timestamp_seconds", "logproxy_jwt_fetch_failing"}
	for _, word := range regexp.MustCompile(`[\w:]+`).FindAllString(rules, -1) {
		if slices.Contains(optional, word) {
			continue
		}
		if strings.HasPrefix(word, "logproxy_") || slices.Contains(all, word) {
			require.Contains(t, few, word, "add it to pkg/proxy/lean.go")
		}
	}
}
