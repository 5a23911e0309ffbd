package httpdoor_test

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/scan"
)

// nextQuery returns the query of a list's next page, or "".
func (a response) nextQuery() string {
	return strings.TrimSuffix(strings.TrimPrefix(a.header.Get("Link"), "<"), `>; rel="next"`)
}

// pages follows the links of a list, and returns the values of its pages with | between them.
func (s proxyClient) pages(path, query string) string {
	var pages []string
	for query != "" {
		page := s.get(path + query)
		pages, query = append(pages, page.values()), page.nextQuery()
	}
	return strings.Join(pages, "|")
}

func testRanges(w fixture) {
	const topic, records = "/v1/topics/ranges", "/v1/topics/ranges/records"
	s := w.start()
	for i, year := range []int{2003, 2001, 2004, 2002, 2005} {
		s.post(records, "abcde"[i:i+1], fmt.Sprintf("Logd-Time: %d-01-01", year)).expect(200)
	}
	for query, want := range map[string]string{
		"n=2": "ab|cd|e", "n=5": "abcde", "from=1&until=4&n=2": "bc|d", "until=-1": "abcd", "until=99": "abcde", "from=3&until=2": "",
		"from=7d&until=now": "abcde", "until=2010-01-01": "", "order=newest&n=2": "ed|cb|a", "order=newest&from=1&until=4&n=2": "dc|b",
		"time_from=2002-01-01&time_until=2004-01-01": "ad", "time_from=2003-01-01+02:00:00+02&n=2": "ac|e", "time_until=2003-01-01&order=newest&n=1": "d|b|",
	} {
		require.Equal(w, want, s.pages(records, "?"+query), query)
	}
	for _, query := range []string{"until=", "until=x", "order=desc", "time_from=5", "order=newest&from=latest"} {
		s.get(records + "?" + query).expect(400)
	}
	require.NotContains(w, s.get(records+"?n=1&time_until=1w").nextQuery(), "1w")
	s.get(records+"?until=3", asEvents).expect(400, "lists")
	tail := s.tail(records + "?from=0&time_from=2004-01-01&n=2")
	tail.next("id: -1@")
	tail.next(`id: 2@.*"c"`)
	tail.next(`id: 4@.*"e"`)
	s.do("PUT", topic+"/queues/q?lease=0.5d", "").expect(200, `"lease_ms":43200000`)

	rest := s.get(records + "?from=-4&n=2").nextQuery()
	s.post(records, linesOf(strings.Repeat("xy", 500)), asLines).expect(200)
	require.Equal(w, "de", s.pages(records, rest), "appends do not move a range")
	slow := w.start(func(c *config.Proxy) { c.Limits.RequestRate = 2 }) // its second stream has to wait
	require.Equal(w, strings.Repeat("yx", 500)+"edcba", slow.pages(records, "?order=newest&n=9999"))
}

func testPagesWithoutMatches(w fixture) {
	const records, size = "/v1/topics/sparse/records", 1_000_000
	s, filler := w.start(), strings.Repeat("x", size)
	for range scan.PageScanBytes/size + 1 {
		s.post(records, filler).expect(200)
	}
	s.post(records, "a", "Logd-Time: 2001-01-01").expect(200)
	require.Equal(w, "|a", s.pages(records, "?time_until=2002-01-01"))
	require.Equal(w, "2", s.get(records+"?time_from=2002-01-01").header.Get("Logd-Next"), "a page ends at 1 MiB")
}

func testCursorBatches(w fixture) {
	const records, cursor = "/v1/topics/batches/records", "/v1/topics/batches/cursors/c"
	s := w.start()
	next := func(query, want string) (done string) {
		var got struct {
			Records []struct{ Value string }
			Done    string
		}
		require.NoError(w, json.Unmarshal([]byte(s.post(cursor+"/next?"+query, "").expect(200, `{"records":[`).body), &got))
		initials := ""
		for _, r := range got.Records {
			initials += r.Value[:1]
		}
		require.Equal(w, want, initials)
		return got.Done
	}
	s.post(records, linesOf("abcde"), asLines).expect(200)
	next("n=4", "abcd")
	s = w.start() // the response is lost with its proxy
	next("n=1", "a")
	done := next("n=100&wait=5m&done="+next("n=3", "abc"), "de")
	s.awaitBody(cursor, `"next_offset":3`)
	require.Equal(w, done, next("n=100&done="+done, ""))
	for _, letter := range []string{"f", "g", "h"} {
		s.post(records, strings.Repeat(letter, 400_000)).expect(200)
	}
	done = next("n=100&done="+next("n=100&done="+done, "fg"), "h") // the token has the record check of g, not of f
	s.post(records, linesOf(strings.Repeat("i", 1001)), asLines).expect(200)
	done = next("n=5000&done="+done, strings.Repeat("i", 1000))
	s.post("/v1/topics/batches.out/records?done="+done, "sum").expect(200)
	s.get(cursor).expect(200, `"next_offset":1008`)
	s.post(cursor+"/next?n=0", "").expect(400)
	s.post(cursor+"/next?n=2", "", asValue).expect(400)
	s.post(cursor+"/rewind?to=2w", "").expect(200, `"next_offset":0`)
	s.post(cursor+"/next?n=2&done="+done, "").expect(409, "CURSOR_MOVED")
}
