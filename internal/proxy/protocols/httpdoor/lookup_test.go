package httpdoor_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestReadsByKey(t *testing.T) {
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes, o.Heartbeat, o.Logger = 1, 0, nil })
	t.Run("lookups", func(t *testing.T) { testLookups(fixture{t, c}) })
	t.Run("ranges", func(t *testing.T) { testHistoryRanges(fixture{t, c}) })
}

func testLookups(w fixture) {
	const topic, lookup = "/v1/topics/many", "/v1/topics/many/lookup"
	s := w.start()
	s.post(lookup, `{"keys":["a"]}`).expect(404, "TOPIC_NOT_FOUND")
	s.put(topic, "").expect(201)
	tag := s.put(topic+"/keys/17", `{"n":1}`).etag()
	s.post(lookup, `{"keys":["a"]}`).expect(409, "KEYS_DISABLED", "PATCH "+topic)
	s.do("PATCH", topic+"?keys=history", "").expect(200)
	s.put(topic+"/keys/%00%FF", "binary").expect(200)
	s.do("DELETE", topic+"/keys/gone", "").expect(200)
	got := s.post(lookup+"?with_times=true", "\ufeff"+`{"keys":[{"base64":"AP8="},"gone",17,"absent"],"values":"json"}`, "If-None-Match: *").expect(200, "append_time")
	require.Regexp(w, `^{"records":\[{"offset":1,.*"binary","etag":"1@[^"]+"},null,{.*"json":{"n":1},"etag":`+tag+`},null\],"more":false}`, got.body)
	for body, want := range map[string]string{
		``: "not a list", `["a"]`: "send a body like", `{"keys":"a"}`: "not a list", `{"keys":[]}`: "has 0 keys", `{"keys":["a",""]}`: "keys[1]",
		`{"keys":[null]}`: "keys[0]", `{"keys":[{"base64":"!"}]}`: "keys[0]", `{"keys":["a"],"other":1}`: "unknown parameter",
		`{"keys":[` + strings.Repeat("1,", 1000) + `1]}`: "1001 keys",
	} {
		s.post(lookup, body).expect(400, want)
	}
	s.post(lookup+"?topic_id=999", `{"keys":["a"]}`).expect(404)
	s.put(topic+"/keys/large", strings.Repeat("x", 600_000)).expect(200)
	s.post(lookup, `{"keys":["large","large","large"]}`).expect(200, `"more":true`)
	s.post("/log.v1.Keys/GetMany", `{"topic":"many","keys":["AP8="]}`, asJSON).expect(200, "YmluYXJ5")
}

func testHistoryRanges(w fixture) {
	s := w.start()
	s.put("/v1/topics/indexed?keys=history", "").expect(201)
	s.put("/v1/topics/scanned", "").expect(201)
	for _, topic := range []string{"/v1/topics/indexed", "/v1/topics/scanned"} {
		for _, value := range "abcde" {
			s.put(topic+"/keys/k", string(value)).expect(200)
			s.put(topic+"/keys/other", "x").expect(200)
		}
		third := s.get(topic + "/records/4").header.Get("Logd-Append-Time")
		for query, want := range map[string]string{
			"order=newest": "edcba", "until=6": "abc", "from=1&until=7&order=newest": "dcb", "until=earliest": "", "until=99&order=newest": "edcba",
			"from=1h&until=latest": "abcde", "until=1h": "", "from=-4": "de", "from=" + third: "cde", "from=1&until=" + third: "b", "from=6&until=2&order=newest": "",
		} {
			for _, route := range []string{"/history", "/records"} {
				require.Equal(w, want, strings.Join(s.pagesOf(topic+route, "?key=k&n=2&"+query), ""), "%s?%s", route, query)
			}
		}
		page := s.get(topic + "/history/k?order=newest&n=2&from=1h").header
		require.Equal(w, s.get(topic+"/keys/k").etag(), `"`+page.Get("Logd-Last-Tag")+`"`)
		require.Regexp(w, `from=0&.*&until=6>`, page.Get("Link"))
		require.Empty(w, s.get(topic+"/history/k?from=99").values())
		for _, query := range []string{"order=up", "until=soon", "order=newest&from=latest", "n=0"} {
			s.get(topic + "/history/k?" + query).expect(400)
		}

		// In JSON, each of these records fills a page, so the proxy ends it before the node does.
		filler := strings.Repeat("\x01", 200_000)
		s.put(topic+"/keys/wide", "a"+filler).expect(200)
		s.put(topic+"/keys/wide", "b"+filler).expect(200)
		for _, route := range []string{"/history", "/records"} {
			pages := strings.ReplaceAll(strings.Join(s.pagesOf(topic+route, "?key=wide&order=newest"), "|"), filler, "")
			require.Equal(w, "b|a", strings.TrimSuffix(pages, "|"), "a full page does not look for another record")
		}
	}
}
