package proxy_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// readEvents reads the proxy's server-sent events until the callback returns true or the stream ends. It returns the
// kinds of the events.
func readEvents(t *testing.T, addr, path string, until func(kind, data string) bool) (kinds []string) {
	t.Helper()
	res, err := testutil.Open(testutil.Context(t, bound), testutil.OneShot(), "http://"+addr+path)
	require.NoError(t, err)
	defer res.Body.Close()
	require.Equal(t, http.StatusOK, res.StatusCode)
	for e := range testutil.Events(res.Body) {
		kinds = append(kinds, e.Kind)
		if e.Kind == "end" || until(e.Kind, e.Data) {
			break
		}
	}
	return kinds
}

func TestPageShowsWhetherReadsAndWritesWork(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	p := run(t, conf(t, ca, n))
	p.awaitReady(t)

	nodeByKind := map[string]string{}
	readEvents(t, p.AdminAddr(), "/api/events", func(kind, data string) bool {
		if kind == "event" {
			var e proxy.Event
			require.NoError(t, json.Unmarshal([]byte(data), &e))
			nodeByKind[e.Kind] = e.Node
		}
		_, ok := nodeByKind["leader"]
		return ok
	})
	require.Equal(t, map[string]string{"cluster": "", "found": n.id, "leader": n.id}, nodeByKind)

	st := p.Status()
	require.Equal(t, proxy.Availability{OK: true, Why: "produces go to n1"}, st.Write)
	require.True(t, st.Read.OK)
	require.Eventually(t, func() bool { return p.Status().Nodes[0].CertificateEnds != nil }, bound, time.Millisecond, "the proxy learns the expiry from the handshake")
	_, body := get(t, p.AdminAddr(), "/")
	require.Regexp(t, `(?s)You can write</dt>\s*<dd class="text">Yes</dd>`, body)
	require.Regexp(t, `(?s)Leader</dt>\s*<dd class="text">n1</dd>\s*<dd class="why">term 1</dd>`, body)
	require.Contains(t, body, "leads (term 1): produces go there")

	n.setLeader("")
	readEvents(t, p.AdminAddr(), "/api/events", func(kind, data string) bool { return kind == "event" && strings.Contains(data, `"leaderless"`) })
	require.False(t, p.Status().Write.OK)
	_, body = get(t, p.AdminAddr(), "/")
	require.Regexp(t, `(?s)You can write</dt>\s*<dd class="text">No</dd>`, body)

	// The stream reports the drain and then ends.
	kinds := readEvents(t, p.AdminAddr(), "/api/events", func(kind, _ string) bool {
		if kind == "status" {
			p.stop()
		}
		return false
	})
	require.Equal(t, "end", kinds[len(kinds)-1])
	require.NoError(t, <-p.done)
}

// The page shows records if all its viewers may read them anyway.
func TestTailIsShownByDefaultOnlyIfAllViewersMayRead(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	n := startNode(t, ca)
	c := conf(t, ca, n)
	yes, no := true, false
	require.True(t, c.IsTailShown())
	c.Admin.Tail = &no
	require.False(t, c.IsTailShown())
	c.Admin.Tail = nil
	c.Listener.HTTP = false
	require.False(t, c.IsTailShown(), "a program that fetches URLs cannot use the listener")
	c.Listener.HTTP = true
	c.Admin.TLS = true
	require.False(t, c.IsTailShown(), "viewers of the page may lack access to the listener")
	c.Admin.TLS = false
	c.Listener.Address = "unix:///somewhere"
	require.False(t, c.IsTailShown(), "the socket's permissions restrict access to the listener")
	c.Listener.Address = "127.0.0.1:0"
	f := ca.Files(t, tlsconf.RoleProxy, "px")
	c.Listener.TLS.CAFile, c.Listener.TLS.CertFile, c.Listener.TLS.KeyFile = f.CA, f.Cert, f.Key
	require.False(t, c.IsTailShown(), "a TLS listener authenticates its callers")
	p := run(t, c)
	p.awaitReady(t)
	code, body := get(t, p.AdminAddr(), "/api/tail")
	require.Equal(t, http.StatusNotFound, code)
	require.Contains(t, body, "tail")
	c.Admin.Tail = &yes
	require.True(t, c.IsTailShown())
}

func TestTheTailNeedsTheListenersHeader(t *testing.T) {
	ca := tlstest.NewCA(t, cluster)
	c := conf(t, ca, startNode(t, ca))
	c.Listener.RequireHeader = "Logd-Client"
	p := run(t, c)
	p.awaitReady(t)
	for header, want := range map[[2]string]int{
		{"Accept", "*/*"}:                 http.StatusForbidden,
		{"Logd-Client", "shop"}:           http.StatusOK,
		{"Sec-Fetch-Site", "same-origin"}: http.StatusOK,
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+p.AdminAddr()+"/api/tail", nil)
		require.NoError(t, err)
		req.Header.Set(header[0], header[1])
		resp, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, want, resp.StatusCode, header)
	}
}
