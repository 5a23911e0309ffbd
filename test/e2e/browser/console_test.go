package browser_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/sample"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
)

const shopPolicy = `p, node1, *, join
p, proxy1, *, manage
p, proxy1, *, impersonate
p, proxy1, *, produce
p, proxy1, *, consume
p, ann, orders, consume
p, sso:bob, visits, consume
p, sso:bob, visits, produce
`

func homeOf(c *devcluster.Cluster) string { return "http://" + c.Proxy() + "/" }

// startShop returns a node with the sample data.
func startShop(t *testing.T) (*devcluster.Cluster, *client.Client) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "policy.csv"), []byte(shopPolicy), 0o600))
	c, err := devcluster.Start(devcluster.Options{Dir: dir, Nodes: 1, AnyPort: true, Kafka: []string{"127.0.0.1:0"}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	require.NoError(t, c.Ready(ctx))
	shop, err := client.Dial(c.Proxy(), nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, shop.Close()) })
	require.NoError(t, sample.Fill(ctx, shop))
	return c, shop
}

// The tasks share a browser and a cluster. None depends on data that another changes.
func TestSystemConsole(t *testing.T) {
	suite.Join(t, "browser")
	t.Parallel()
	b := browser(t)
	c, _ := startShop(t)
	run := func(name string, test func(*testing.T)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t)
		})
	}
	run("follow while nodes die", func(t *testing.T) { followWhileNodesDie(t, b) })
	run("sign in", func(t *testing.T) { signIn(t, b, c) })
	run("stop a search", func(t *testing.T) { stopASearch(t, b, c) })
	run("no frame", func(t *testing.T) { refuseAFrame(t, b, homeOf(c)) })
	for name, task := range map[string]func(*testing.T, person){
		"find a record":     findARecord,
		"turn pages":        turnPages,
		"save files":        saveFiles,
		"tell keys apart":   tellKeysApart,
		"an audit trail":    keepAnAuditTrail,
		"pace a queue":      paceAQueue,
		"jobs by key":       changeJobsByKey,
		"own logd headers":  ownHeadersHideNothing,
		"indent JSON":       indentJSON,
		"fix jobs":          fixJobs,
		"manage a queue":    manageAQueue,
		"rewind a cursor":   rewindACursor,
		"manage a topic":    manageATopic,
		"choose partitions": choosePartitions,
		"read partitions":   readAllPartitions,
		"partitioned jobs":  fixJobsOfAllPartitions,
		"watch a group":     func(t *testing.T, p person) { watchAGroup(t, p, c.Kafka()[0]) },
		"reset a group":     resetAGroup,
		"end a transaction": func(t *testing.T, p person) { endATransaction(t, p, c.Kafka()) },
		"shorten a period":  shortenAPeriod,
		"keep pinned jobs":  keepPinnedJobs,
		"markup stays text": markupStaysText,
		"on a phone":        onAPhone,
	} {
		run(name, func(t *testing.T) {
			p := visit(t, b, homeOf(c), "")
			task(t, p)
			p.requireNoProblems()
		})
	}
}

func followWhileNodesDie(t *testing.T, b context.Context) {
	c, _ := start(t)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	killLeader := func() *devcluster.Node {
		leader, err := c.WaitLeader(ctx)
		require.NoError(t, err)
		require.NoError(t, leader.Kill())
		return leader
	}
	p := visit(t, b, homeOf(c), "")
	next := 0
	produce := func() { // an election can take longer than the proxy holds a request
		require.EventuallyWithT(t, func(t *assert.CollectT) {
			if p.field(t, "topics/events", "next_offset") != float64(next+10) {
				p.call(t, "POST", fmt.Sprint("topics/events/records?expected_offset=", next), slices.Repeat([]string{`{"value":"x"}`}, 10)...)
			}
		}, testTimeout, 50*time.Millisecond)
		next += 10
	}
	p.call(t, "PUT", "topics/events")
	p.call(t, "PUT", "topics/spread?partitions=3")
	p.produce(t, "spread:2", 1)
	p.goTo("topics/events")
	p.click("Follow live")
	p.sees("Waiting for the first record", "Can write and read")
	produce()
	p.seesRows(span(9, 0)...)
	produce()
	first := killLeader()
	produce()
	p.seesRows(span(29, 0)...)
	p.sees(first.Name + ": does not respond · Can write and read")
	require.Equal(t, "warn", eval[string](p.tab, `document.querySelector('#health span').className`))

	second := killLeader()
	list := visit(t, b, homeOf(c), "")
	list.sees("No leader")
	reader := visit(t, b, homeOf(c), "")
	reader.sees("No leader")
	eval[bool](reader.tab, `document.querySelector('.search').focus(); true`)
	reader.run(chromedp.KeyEvent("spread" + kb.Enter))
	reader.seesValues("x")
	p.until("the line about health", `/not write/.test(person.text())`)
	p.seesRows(span(29, 0)...)

	require.NoError(t, first.Revive())
	list.waitFor("events")
	require.NotContains(t, eval[string](list.tab, `person.text()`), "No leader")
	produce()
	p.seesRows(span(39, 0)...)
	p.sees("Can write and read")
	p.click("Stop following")
	p.waitFor("Follow live")
	p.seesRows(span(39, 0)...)

	p.click("Nodes")
	p.sees("2 of 3 voters healthy", second.Name+" voter does not respond")
	require.NoError(t, second.Revive())
	p.sees("3 of 3 voters healthy")
	p.until("the figures of each node", `person.text().match(/ ok \S+ [\d.,]+ [MGT]iB \d+/g)?.length === 3`)
	p.until("a green line", `Boolean(document.querySelector('#health .good'))`)
}

func onAPhone(t *testing.T, p person) {
	long := strings.Repeat("w", 120)
	p.call(t, "POST", "topics/"+long+"/records", fmt.Sprintf(`{"key":%[1]q,"value":%[1]q,"headers":{%[1]q:%[1]q}}`, long))
	queue := "topics/" + long + "/queues/" + long[:60]
	p.failJob(t, queue, long)
	p.run(size(375, 700, true))
	for view, want := range map[string]string{
		"topics":                                    "app.logs",
		"topics?q=nothing":                          "No topic matches",
		"new-topic":                                 "Retention period",
		"topics/orders":                             "3999",
		"topics/orders?text=Porto":                  "50 found",
		"topics/orders?follow=1":                    "3999",
		"topics/orders/consumers":                   "billing",
		"topics/orders/produce":                     "Headers",
		"topics/orders/settings":                    "Trim",
		"topics/orders/cursors/billing":             "3997",
		"topics/prices/history?key=advent-calendar": "key deleted",
		"topics/returns":                            "The topic has no records",
		"topics/thumbnails/records/0":               "89 50 4e 47",
		"topics/emails/queues/send":                 "Mailbox full",
		"cursors":                                   "analytics",
		"queues":                                    "resize",
		"nodes":                                     "1 of 1 voter",
		"nowhere":                                   "no page at this address",
		"topics/" + long:                            "Offsets 0 to 0",
		"topics/" + long + "/records/0":             "Download",
		queue:                                       "0 selected",
		queue + "/jobs/0":                           "Last error",
	} {
		p.goTo(view)
		p.sees(want)
		assert.LessOrEqual(t, eval[int](p.tab, `document.documentElement.scrollWidth`), 375, view)
		assert.False(t, eval[bool](p.tab, `[...document.querySelectorAll('.scroll')].some((e) => e.scrollWidth > e.clientWidth)`), "a table scrolls in %s", view)
		assert.NotRegexp(t, `undefined|NaN|\bnull\b|\[object`, eval[string](p.tab, `person.text()`), view)
		p.requireNames(view)
	}
	p.goTo(queue)
	p.click("Settings…")
	p.sees("Longest backoff")
	require.Equal(t, 1, p.requireNames("a dialog")["dialog"])
	require.True(t, eval[bool](p.tab, `person.scope().scrollWidth <= person.scope().clientWidth && person.scope().offsetWidth <= 375`))
}

func TestSystemConsolePictures(t *testing.T) {
	suite.Join(t, "browser")
	if !*update {
		t.Skip("only with -update")
	}
	b := browser(t)
	c, shop := startShop(t)
	var traffic sync.WaitGroup
	t.Cleanup(traffic.Wait)
	traffic.Go(func() { _ = sample.Run(t.Context(), shop) }) // it returns only the context's error

	p := visit(t, b, homeOf(c), "topics/emails/queues/send?state=dead")
	p.run(colours("light"))
	p.click("Select job 120", "Select job 121")
	p.until("history in the chart", `document.querySelector('polyline').points.length > 16`)
	p.run(chromedp.MouseEvent(chromedp.MouseMoved, 0, 0))
	eval[bool](p.tab, `scrollTo(0, 0); true`)
	p.savePicture("console-queue.png")

	p.run(colours("dark"))
	p.goTo("topics/orders")
	p.until("a rate", `/\d\/s/.test(person.text())`)
	p.click("Newest")
	p.until("the records", `person.isReady() && /\d\/s/.test(person.text())`)
	p.run(chromedp.MouseEvent(chromedp.MouseMoved, 0, 0))
	p.savePicture("console-records.png")
}
