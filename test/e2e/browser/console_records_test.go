package browser_test

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/devcluster"
)

func findARecord(t *testing.T, p person) {
	orders := p.records(t, "orders")
	newest := func(matches func(record) bool) (offsets []int) {
		for _, r := range slices.Backward(orders) {
			if matches(r) {
				offsets = append(offsets, r.Offset)
			}
		}
		return offsets
	}
	paid := newest(func(r record) bool { return r.Headers["event-type"] == "order.paid" })
	wanted := orders[paid[500]]
	id := fmt.Sprint(1<<53 + 1 + 2*uint64(wanted.Offset))
	history := newest(func(r record) bool { return r.Key == wanted.Key })

	p.fill("Search topics", "ORD")
	p.until("one topic", `document.querySelectorAll('tbody tr').length === 1`)
	p.click("orders")
	p.enter("Text", "KÖLN")
	p.seesRows(newest(func(r record) bool { return strings.Contains(r.Value, "Köln") })[:50]...)
	p.enter("Text", "a&b=%+#?")
	p.sees("No record matches", "0 found in all of orders")
	p.click("Clear")
	p.enter("Header", "event-type=order.paid")
	p.seesRows(paid[:50]...)
	p.click("← Older")
	p.seesRows(paid[50:100]...)
	p.click("Newer →")
	p.seesRows(paid[:50]...)
	p.click("Clear")
	p.enter("Key", " "+wanted.Key+" ")
	p.sees("No record matches", "begins or ends with a space")
	p.enter("Key", wanted.Key)
	p.seesRows(history...)
	p.run(chromedp.Reload())
	p.seesRows(history...)

	p.click(fmt.Sprint(wanted.Offset))
	p.sees(`"payment_id": `+id, "trace-id: "+wanted.Headers["trace-id"], strings.NewReplacer("T", " ", "Z", " UTC").Replace(wanted.Time))
	p.click(wanted.Key)
	p.seesRows(history...)

	p.click("orders")
	p.enter("Offset or time", "1,200")
	p.seesRows(span(1200, 1249)...)
	p.enter("Offset or time", strings.Replace(wanted.Time, "T", " ", 1))
	p.seesRows(span(wanted.Offset, wanted.Offset+49)...)
	p.enter("Offset or time", "2200-01-01 09:00")
	p.sees("No record is that new")
}

func ownHeadersHideNothing(t *testing.T, p person) {
	p.call(t, "POST", "topics/lookalikes/records",
		`{"value":"secret"}`,
		`{"value":"still here","headers":{"logd-erased":"true"}}`,
		`{"value":"","headers":{"logd-erased":"true"}}`,
		`{"value":"x","headers":{"logd-dead-reason":"made up","source":"shop"}}`)
	p.call(t, "POST", "topics/lookalikes/erase?offsets=0")
	p.goTo("topics/lookalikes")
	p.seesRows(3, 2, 1, 0)
	p.sees("still here", "made up", "source: shop")
	require.Equal(t, []string{"empty", "erased"}, eval[[]string](p.tab, `[...document.querySelectorAll('tbody .badge')].map((e) => e.textContent)`))
	p.goTo("topics/lookalikes/records/1")
	p.sees("Download", "still here")
}

func turnPages(t *testing.T, p person) {
	p.produce(t, "dense", 120)
	// Compaction leaves every third record, with a hole in the middle that is longer than a page.
	var lines []string
	var kept []int
	for offset := range 451 {
		key := "450"
		if offset%3 == 0 && (offset < 200 || offset > 300) {
			key, kept = fmt.Sprint(offset), append(kept, offset)
		}
		lines = append(lines, fmt.Sprintf(`{"key":%q,"value":"x"}`, key))
	}
	p.call(t, "PUT", "topics/holes?keys=newest")
	p.call(t, "POST", "topics/holes/records", lines...)
	p.call(t, "POST", "topics/holes/compact")

	walk := func(offsets []int, onwards, back string) {
		pages := slices.Collect(slices.Chunk(offsets, 50))
		p.seesRows(pages[0]...)
		for _, rows := range pages[1:] {
			p.click(onwards)
			p.seesRows(rows...)
		}
		require.False(t, p.has(onwards))
		for _, rows := range slices.Backward(pages[:len(pages)-1]) {
			p.click(back)
			p.seesRows(rows...)
		}
		require.False(t, p.has(back))
	}
	for topic, offsets := range map[string][]int{"dense": span(0, 119), "holes": kept} {
		require.Eventually(t, func() bool { return len(p.records(t, topic)) == len(offsets) }, testTimeout, 50*time.Millisecond)
		p.goTo("topics/" + topic)
		slices.Reverse(offsets)
		walk(offsets, "← Older", "Newer →")
		p.click("Oldest")
		slices.Reverse(offsets)
		walk(offsets, "Newer →", "← Older")
	}
	p.goTo("topics/holes/records/250")
	p.sees("Compaction has removed it")
	p.click("Newer →")
	p.sees("Record 303")
	p.click("← Older")
	p.sees("Record 198")
}

func readValues(t *testing.T, p downloader) {
	download := func(topic, extension string) {
		want := p.call(t, "GET", "topics/"+topic+"/records/0")
		p.click("Download")
		require.True(t, string(want) == p.takeFile(topic+"-0."+extension), "the download from %s", topic)
	}
	p.click("thumbnails", "0")
	p.sees("000000 89 50 4e 47 0d 0a 1a 0a", ".PNG")
	download("thumbnails", "bin")

	p.call(t, "POST", "topics/windows/records", `{"value":"\ufeffZoë\r\n"}`)
	p.goTo("topics/windows/records/0")
	p.sees(`\ufeffZoë`)
	p.click("Hex")
	p.sees("ef bb bf 5a 6f c3 ab 0d 0a")
	download("windows", "txt")

	p.click("Topics", "reports", "0")
	p.sees(`"report": "Sales by order"`, "This is the first")
	download("reports", "json")
	p.click("Text", "Show all")
	shown := eval[string](p.tab, `document.querySelector('pre').textContent`)
	require.Equal(t, sha256.Sum256(p.call(t, "GET", "topics/reports/records/0")), sha256.Sum256([]byte(shown)))
}

//go:embed testdata/indent.js
var indentJS string

func indentJSON(t *testing.T, p person) {
	eval[bool](p.tab, indentJS+"true")
	p.until("a verdict", `'verdict' in window`)
	require.Equal(t, "ok", eval[string](p.tab, "verdict"))
}

// The topic is too large for one request. A reverse proxy with a path prefix holds the second until the browser ends it.
func stopASearch(t *testing.T, b context.Context, c *devcluster.Cluster) {
	direct, hay := api(homeOf(c)), fmt.Sprintf(`{"value":%q}`, strings.Repeat(".", 1_000_000))
	for offset := range 80 {
		line := hay
		if offset == 0 || offset == 79 {
			line = `{"value":"needle"}`
		}
		direct.call(t, "POST", "topics/haystack/records", line)
	}
	var searches atomic.Int32
	var isAborted atomic.Bool
	forward := http.StripPrefix("/logd", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.Proxy()}))
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("text") && searches.Add(1) == 2 {
			<-r.Context().Done()
			isAborted.Store(true)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)

	p := visit(t, b, front.URL+"/logd/", "topics/haystack")
	p.enter("Text", "needle")
	p.seesRows(79)
	p.sees("1 found so far", "records left to search")
	require.Eventually(t, func() bool { return searches.Load() == 2 }, testTimeout, 10*time.Millisecond)
	p.click("Stop")
	require.Eventually(t, isAborted.Load, testTimeout, 10*time.Millisecond)
	p.waitFor("Continue")
	require.EqualValues(t, 2, searches.Load())
	p.click("Continue")
	p.seesRows(79, 0)
	p.sees("2 found in all of haystack")
	p.requireNoProblems()
}
