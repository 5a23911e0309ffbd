package browser_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
)

const (
	// answer is a function that returns the page's answer to one of its questions.
	answer = `((q) => [...document.querySelectorAll('#answers > div')].find((d) => d.querySelector('dt').textContent === q)?.querySelector('.text').textContent)`
	// cell is a function that returns the text in a node's row and a column.
	cell = `((node, column) => {
		const at = [...document.querySelectorAll('#nodes thead th')].findIndex((h) => h.textContent === column);
		const row = [...document.querySelectorAll('#nodes tbody tr')].find((r) => r.children[0].textContent.startsWith(node + '.'));
		return row?.children[at].textContent;
	})`
	load = `((what) => [...document.querySelectorAll('#load tbody tr')].find((r) => r.children[0].textContent.startsWith(what))?.children[2].textContent)`
)

// start returns a cluster with a leader, and a client of its proxy.
func start(t *testing.T) (*devcluster.Cluster, logv1.LogClient) {
	t.Helper()
	c, err := devcluster.Start(devcluster.Options{AnyPort: true, Heartbeat: time.Second, Version: "v1.0.0", Configure: func(n *config.Node) {
		n.Ports.RPC, n.Ports.Gossip, n.Ports.Admin = testutil.NodePorts(t) // a node restarts
	}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	cc := testutil.Dial(t, c.Proxy(), nil)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	client := logv1.NewLogClient(cc)
	_, err = client.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("the first")}}, grpc.WaitForReady(true))
	require.NoError(t, err, "the cluster has elected a leader")
	return c, client
}

// startTraffic produces and consumes until the test ends.
func startTraffic(t *testing.T, client logv1.LogClient) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	t.Cleanup(func() { cancel(); wg.Wait() })
	for i := range 4 {
		wg.Go(func() {
			tick := time.NewTicker(20 * time.Millisecond)
			defer tick.Stop()
			for n := 0; ctx.Err() == nil; n++ {
				res, err := client.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{
					Key: fmt.Appendf(nil, "sensor-%d", i), Value: fmt.Appendf(nil, `{"reading":%d,"celsius":%.1f}`, n, 18+float64(n%40)/10),
				}})
				if err == nil {
					_, err = client.Consume(ctx, &logv1.ConsumeRequest{Offset: res.GetOffset()})
				}
				if err != nil && ctx.Err() == nil {
					t.Errorf("a client call failed: %v", err)
					return
				}
				select {
				case <-tick.C:
				case <-ctx.Done():
				}
			}
		})
	}
}

// A person looks at the page while the leader dies and comes back.
func TestSystemPageShowsALeaderDie(t *testing.T) {
	suite.Join(t, "browser")
	t.Parallel()
	b := browser(t)
	c, client := start(t)
	url := "http://" + c.ProxyAdmin() + "/"
	tb := open(t, b, url, size(1200, 900, false))

	tb.until("live", `document.getElementById('link').textContent.startsWith('Live')`)
	var leader *devcluster.Node
	require.Eventually(t, func() bool { leader = c.Leader(); return leader != nil }, testTimeout, 10*time.Millisecond)
	tb.until("the leader", fmt.Sprintf(`%s('Leader') === %q`, answer, leader.Name))
	tb.until("writes", answer+`('You can write') === 'Yes' && `+answer+`('You can read') === 'Yes'`)

	// A record that contains markup appears in the tail as text.
	const markup = `<img src=x onerror="document.title='owned'"><script>document.title='owned'</script>`
	_, err := client.Produce(t.Context(), &logv1.ProduceRequest{Record: &logv1.Record{Key: []byte(markup), Value: []byte(markup)}})
	require.NoError(t, err)
	tb.until("the record", fmt.Sprintf(`[...document.querySelectorAll('#tail .value')].some((v) => v.textContent === %q)`, markup+": "+markup))
	require.Zero(t, eval[int](tb, `document.querySelectorAll('#tail img, #tail script').length`))
	require.NotEqual(t, "owned", eval[string](tb, `document.title`))

	startTraffic(t, client)
	tb.until("a rate of the log", load+`('Records appended') !== '0'`)
	tb.until("rates and durations of the leader", fmt.Sprintf(`Number(%[1]s(%[2]q, 'Calls/s')) > 0 && / m?s$/.test(%[1]s(%[2]q, 'p50')) && / m?s$/.test(%[1]s(%[2]q, 'p99'))`, cell, leader.Name))
	tb.until("more of the tail", `document.querySelectorAll('#tail .offset').length > 10`)
	tb.until("certificates", fmt.Sprintf(`/ days$/.test(%s(%q, 'Certificate'))`, cell, leader.Name))

	// The page shows the lag of a slow follower. The threshold is above the number of records that arrive between two
	// reports of the nodes' positions.
	var follower *devcluster.Node
	for _, n := range c.Nodes() {
		if n != leader {
			follower = n
		}
	}
	follower.Lag(700 * time.Millisecond)
	tb.until("a lag", fmt.Sprintf(`Number(%s(%q, 'Lag')) > 40`, cell, follower.Name))
	follower.Lag(0)
	tb.until("no lag", fmt.Sprintf(`Number(%s(%q, 'Lag')) <= 40`, cell, follower.Name))

	require.NoError(t, leader.Kill())
	tb.until("another leader", fmt.Sprintf(`%s('Leader') !== %q && %s('You can write') === 'Yes'`, answer, leader.Name, answer))
	next := eval[string](tb, answer+`('Leader')`)
	tb.until("the event about held produces", `[...document.querySelectorAll('#events .what')].some((e) => /^held \d+ produces? for /.test(e.textContent))`)
	tb.until("the new leader among the events", fmt.Sprintf(`[...document.querySelectorAll('#events .what')].some((e) => new RegExp('^%s\\..* leads \\(term ').test(e.textContent))`, next))
	tb.until("the old leader shown as down", fmt.Sprintf(`%s(%q, 'State') === 'does not respond'`, cell, leader.Name))
	require.NoError(t, leader.Revive())
	tb.until("the old leader shown as ok", fmt.Sprintf(`%s(%q, 'State') === 'ok'`, cell, leader.Name))
	tb.requireNoProblems()

	// The page stands still while paused, and continues when resumed.
	tb.run(chromedp.Click(chromedp.CSS("#pause")))
	require.Equal(t, "true", eval[string](tb, `document.getElementById('pause').getAttribute('aria-pressed')`))
	require.Regexp(t, `^Paused at `, eval[string](tb, `document.getElementById('link').textContent`))
	tb.run(chromedp.Click(chromedp.CSS("#pause")))
	tb.until("live again", `document.getElementById('link').textContent.startsWith('Live')`)
	seen := eval[[]string](tb, `[...document.querySelectorAll('#events li')].map((l) => l.dataset.key)`)
	unique := map[string]bool{}
	for _, id := range seen {
		require.False(t, unique[id], "event %s appears twice", id)
		unique[id] = true
	}
	tb.requireNoProblems()

	if *update {
		saveScreenshot(t, open(t, b, url), "light", "admin-page-light.png")
		saveScreenshot(t, open(t, b, url), "dark", "admin-page-dark.png")
	}
}

// saveScreenshot takes a screenshot of the whole page under traffic.
func saveScreenshot(t *testing.T, tb *tab, scheme, name string) {
	t.Helper()
	tb.run(colours(scheme), size(1100, 1250, false))
	tb.until("a leader, rates and a full tail", fmt.Sprintf(`%[1]s('You can write') === 'Yes' && document.querySelectorAll('#tail .offset').length > 20 &&
		Number(%[2]s(%[1]s('Leader'), 'Calls/s')) > 0 && / m?s$/.test(%[2]s(%[1]s('Leader'), 'p99'))`, answer, cell))
	tb.savePicture(name)
}

// A user of a keyboard or a screen reader can reach every control, and every control has an accessible name.
func TestSystemPageIsAccessible(t *testing.T) {
	suite.Join(t, "browser")
	t.Parallel()
	b := browser(t)
	c, _ := start(t)
	for _, url := range []string{"http://" + c.ProxyAdmin() + "/", "http://" + c.Nodes()[0].Agent().AdminAddr() + "/"} {
		tb := open(t, b, url)
		tb.until("live", `document.getElementById('link').textContent.startsWith('Live')`)

		roles := tb.requireNames(url)
		for role, want := range map[string]int{"main": 1, "banner": 1, "contentinfo": 1, "button": 1, "status": 1} {
			require.Equal(t, want, roles[role], "%s at %s: %v", role, url, roles)
		}
		require.GreaterOrEqual(t, roles["table"], 1)
		require.GreaterOrEqual(t, roles["rowheader"], 1)
		require.Equal(t, "en", eval[string](tb, `document.documentElement.lang`))
		require.Equal(t, []string{"H1"}, eval[[]string](tb, `[...document.querySelectorAll('h1')].map((h) => h.tagName)`))
		require.Empty(t, eval[[]string](tb, `[...document.querySelectorAll('[id]')].map((e) => e.id).filter((id, i, all) => all.indexOf(id) !== i)`), "duplicate ids")
		require.Empty(t, eval[[]string](tb, `[...document.querySelectorAll('[tabindex]')].filter((e) => e.tabIndex > 0).map((e) => e.id)`), "no element overrides the tab order")

		// The keyboard reaches the skip link first, then the rest in the order of the page. The focus is visible.
		var order []string
		for range 40 {
			tb.run(chromedp.KeyEvent(kb.Tab))
			at := eval[string](tb, `(() => {
				const e = document.activeElement;
				if (e === document.body) return '';
				const s = getComputedStyle(e);
				if (s.outlineStyle === 'none' || parseFloat(s.outlineWidth) < 2) return 'invisible ' + e.outerHTML.slice(0, 80);
				return e.id || e.className || e.textContent;
			})()`)
			if at == "" || len(order) > 0 && at == order[0] {
				break
			}
			require.NotContains(t, at, "invisible", url)
			order = append(order, at)
		}
		require.GreaterOrEqual(t, len(order), 5, "%v", order)
		require.Equal(t, []string{"skip", "pause", "scroll"}, order[:3], "%v", order)
		require.Equal(t, []string{"status", "metrics", "readiness"}, order[len(order)-3:], "%v", order)
		tb.run(chromedp.Focus(chromedp.CSS(".skip")), chromedp.KeyEvent(kb.Enter))
		require.Equal(t, "main", eval[string](tb, `document.activeElement.id`), "the skip link")

		// On a phone only tables need horizontal scrolling (WCAG 2.2, 1.4.10).
		tb.run(size(320, 640, true))
		require.LessOrEqual(t, eval[int](tb, `document.documentElement.scrollWidth`), 320, url)
		tb.requireNoProblems()
	}
}

// Without JavaScript the page is complete, and shows the state at the time of the request.
func TestSystemPageWithoutJavaScript(t *testing.T) {
	suite.Join(t, "browser")
	t.Parallel()
	b := browser(t)
	c, _ := start(t)
	tb := open(t, b, "http://"+c.ProxyAdmin()+"/",
		command(emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true}))
	ctx, cancel := context.WithTimeout(tb, testTimeout)
	defer cancel()
	body, err := chromedp.Run(ctx, chromedp.Text(chromedp.CSS("body")))
	require.NoError(t, err)
	require.Regexp(t, `(?s)You can write\s+Yes`, body)
	require.Regexp(t, `(?s)Leader\s+node[123]\s+term \d+`, body)
	require.Contains(t, body, "Load it again")
	require.Contains(t, body, "leads (term")
	require.NotContains(t, body, "Pause")
	tb.requireNoProblems()
}

// When the process that served the page stops, the page shows that.
func TestSystemPageShowsThatTheProcessHasStopped(t *testing.T) {
	suite.Join(t, "browser")
	t.Parallel()
	b := browser(t)
	c, _ := start(t)
	tb := open(t, b, "http://"+c.ProxyAdmin()+"/")
	tb.until("live", `document.getElementById('link').textContent.startsWith('Live')`)
	tb.requireNoProblems()
	require.NoError(t, c.Close())
	tb.until("the page shown as disconnected", `document.getElementById('link').textContent.startsWith('Not connected')`)
}
