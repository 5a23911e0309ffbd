package browser_test

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/proxy"
)

// startProxy adds a proxy whose listener wants tokens as trust says, and returns its URL.
func startProxy(t *testing.T, c *devcluster.Cluster, trust func(*config.Listener)) string {
	t.Helper()
	node := c.Nodes()[0]
	conf, files := config.DefaultProxy(), c.Files("proxy1")
	conf.Name, conf.Cluster, conf.DataDir = "proxy1", node.Config().Cluster, t.TempDir()
	conf.Listener.Address, conf.Gossip.Address, conf.Admin.Address = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	conf.Listener.AllowPlaintext, conf.Listener.RequireHeader = true, "Logd-Client"
	trust(&conf.Listener)
	conf.Gossip.Key, conf.Gossip.RetryJoin = node.Config().GossipKey, []string{node.Agent().GossipAddr()}
	conf.Upstream.TLS.CAFile, conf.Upstream.TLS.CertFile, conf.Upstream.TLS.KeyFile = files.CA, files.Cert, files.Key
	p, err := proxy.Open(conf, proxy.Deps{})
	require.NoError(t, err)
	p.SkipLeave()
	done := make(chan error, 1)
	go func() { done <- p.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, errors.Join(p.Close(), <-done)) })
	return "http://" + p.Addr() + "/"
}

func signIn(t *testing.T, b context.Context, c *devcluster.Cluster) {
	file := filepath.Join(t.TempDir(), "tokens")
	replaceToken := func() string {
		token := rand.Text() + rand.Text()
		require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, "%x ann\n", sha256.Sum256([]byte(token))), 0o600))
		return token
	}
	token := replaceToken()
	home := startProxy(t, c, func(l *config.Listener) { l.TokenFile = file })
	p := visit(t, b, home, "topics/orders/records/7")
	p.enter("Token", "not-"+token)
	p.sees("wrong or was revoked")
	p.enter("Token", " Bearer "+token+" ")
	p.sees("Record 7", "trace-id", "ann")
	require.NotContains(t, eval[string](p.tab, `location.href + document.cookie + JSON.stringify(localStorage)`), token)
	p.goTo("topics/audit")
	p.sees("Permission denied")

	second := visit(t, b, home, "")
	second.waitFor("orders")
	require.False(t, second.has("audit"))
	second.click("Sign out")
	for _, each := range []person{p, second} {
		each.waitFor("Token")
		require.NotContains(t, eval[string](each.tab, `JSON.stringify(sessionStorage)`), token)
	}

	p.enter("Token", token)
	second.waitFor("orders")
	token = replaceToken()
	second.sees("no longer accepts your token")
	require.False(t, second.has("orders"))
	second.enter("Token", token)
	second.waitFor("orders")
	for _, each := range []person{p, second} {
		each.forgive("the server responded with a status of")
		each.forgive("verbose: [DOM]") // advice about password managers
		each.requireNoProblems()
	}
}

func markupStaysText(t *testing.T, p person) {
	markup := func(where string) string { return `"><img src=` + where + ` onerror=top.ran=1>` }
	key, name, header, value, reason := markup("k"), markup("n"), markup("h"), markup("v")+"<script>top.ran=1</script>", markup("e")
	p.call(t, "POST", "topics/markup/records", fmt.Sprintf(`{"key":%q,"headers":{%q:%q},"value":%q}`, key, name, header, value))
	p.failJob(t, "topics/markup/queues/q", reason)
	for view, texts := range map[string][]string{
		"?text=" + url.QueryEscape(value):      {key, name, header, value},
		"/history?key=" + url.QueryEscape(key): {key, name, header, value},
		"/records/0":                           {key, name, header, value},
		"/queues/q":                            {key, value, reason},
		"/queues/q/jobs/0":                     {key, name, header, value, reason},
		".dead":                                {key, value, reason},
	} {
		p.goTo("topics/markup" + view)
		p.sees(texts...)
		require.False(t, eval[bool](p.tab, `'ran' in window || Boolean(document.querySelector('main img, main script'))`), view)
	}
}

func refuseAFrame(t *testing.T, b context.Context, home string) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `<!doctype html><iframe src="%sui/"></iframe>`, home)
	}))
	t.Cleanup(other.Close)
	tb := open(t, b, other.URL)
	require.Eventually(t, func() bool { return tb.forgive("frame-ancestors") }, testTimeout, 10*time.Millisecond, "the browser's refusal")
	require.False(t, tb.forgive("app.js"), "the frame has loaded the console")
}
