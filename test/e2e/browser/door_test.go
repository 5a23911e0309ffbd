package browser_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/gobuild"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

func TestSystemHTTPDoor(t *testing.T) {
	suite.Join(t, "browser")
	t.Parallel()
	b := browser(t)
	bin := t.TempDir()
	require.NoError(t, gobuild.Programs(bin))
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	blank := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<!doctype html><body>") })
	allowedOrigin, otherOrigin := httptest.NewServer(blank), httptest.NewServer(blank)
	defer allowedOrigin.Close()
	defer otherOrigin.Close()
	c, err := harness.New(harness.Options{Bin: bin, Dir: t.TempDir(), Heartbeat: time.Second, Hold: time.Minute})
	require.NoError(t, err)
	defer c.Close()
	proxy, err := c.AddProxy("")
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(bin+"/origins.hcl", fmt.Appendf(nil, "listener { origins = [%q] }\n", allowedOrigin.URL), 0o600))
	proxy.Args = append(proxy.Args, "-config", bin+"/origins.hcl")
	other, err := c.AddProxy("")
	require.NoError(t, err)
	require.NoError(t, c.Start())
	require.NoError(t, c.Ready(ctx))

	home := "http://" + proxy.Addr + "/"
	records := func(topic string) string { return "v1/topics/" + topic + "/records" }
	produce := func(t *testing.T, topic, value string) {
		resp, err := http.Post("http://"+other.Addr+"/"+records(topic), "text/html", strings.NewReader(value))
		require.NoError(t, err)
		defer resp.Body.Close()
		answer, _ := io.ReadAll(resp.Body)
		require.Equal(t, http.StatusOK, resp.StatusCode, "%s", answer)
	}
	// outcome returns the value of a promise, or "refused".
	outcome := func(tb *tab, promise string, args ...any) string {
		eval[bool](tb, `window.got = null; (`+fmt.Sprintf(promise, args...)+`).then((v) => got = String(v), () => got = 'refused'); true`)
		tb.until("an answer", `got !== null`)
		return eval[string](tb, "got")
	}

	t.Run("only a listed origin writes and reads", func(t *testing.T) {
		url := home + records("secret")
		produce(t, "secret", "window.ran = 1")
		const script = `new Promise((onload, onerror) => document.body.append(Object.assign(document.createElement('script'), {crossOrigin: %s, src: %q, onload, onerror})))`
		tb := open(t, b, otherOrigin.URL)
		outcome(tb, `fetch(%q, {method: 'POST', mode: 'no-cors', body: 'x'})`, url)
		require.Equal(t, "refused", outcome(tb, `fetch(%q)`, url))
		require.Equal(t, "refused", outcome(tb, `new Promise((onopen, onerror) => Object.assign(new EventSource(%q), {onopen, onerror}))`, url))
		require.Equal(t, "refused", outcome(tb, script, "null", url+"/0"))

		tb = open(t, b, allowedOrigin.URL)
		require.Contains(t, outcome(tb, `fetch(%q, {method: 'POST', headers: {'Logd-Header-By': 'ann'}, body: 'y'}).then((r) => r.text())`, url), `"offset":1`)
		require.Equal(t, "ann", outcome(tb, `fetch(%q, {credentials: 'include'}).then((r) => r.headers.get('Logd-Header-By'))`, url+"/1"))
		require.Equal(t, "refused", outcome(tb, script, "'anonymous'", url+"/0"), "the browser does not run a value as a script, even for an allowed origin")
	})

	t.Run("EventSource resumes", func(t *testing.T) {
		produce(t, "quiet", "before")
		tb := open(t, b, allowedOrigin.URL)
		eval[bool](tb, `window.seen = {busy: [], quiet: []}; true`)
		for _, topic := range []string{"busy", "quiet"} {
			outcome(tb, `new Promise((onopen) => Object.assign(new EventSource(%q), {onopen, onmessage: (e) => seen.%s.push(JSON.parse(e.data).value)}))`, home+records(topic), topic)
		}
		var want []string
		produceMore := func() {
			for range 20 {
				want = append(want, fmt.Sprint(len(want)))
				produce(t, "busy", want[len(want)-1])
			}
		}
		waitCaughtUp := func() { tb.until("the newest record", fmt.Sprintf(`seen.busy.at(-1) === %q`, want[len(want)-1])) }
		produceMore()
		waitCaughtUp()
		leader, err := c.Leader(ctx)
		require.NoError(t, err)
		require.NoError(t, leader.Kill())
		produceMore()
		waitCaughtUp()
		produceMore()
		require.NoError(t, proxy.Kill())
		produceMore()
		produce(t, "quiet", "meanwhile")
		require.NoError(t, proxy.Start())
		produceMore()
		waitCaughtUp()
		tb.until("the first record of a tail that had none", `seen.quiet.length > 0`)
		require.Equal(t, map[string][]string{"busy": want, "quiet": {"meanwhile"}}, eval[map[string][]string](tb, "seen"))
	})
}
