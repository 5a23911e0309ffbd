package httpdoor_test

import (
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func testCloudEvents(w fixture) {
	const records, origin = "/v1/topics/events/records", "https://app.example"
	s := w.start(func(c *config.Proxy) { c.Listener.Origins = []string{origin} })
	event := []string{"ce-specversion: 1.0", "CE-Source: /a%20b,100%", "Content-Type: text/html", "Idempotency-Key: 1"}
	require.Empty(w, s.post(records, "<p>", event...).expect(200).header["Logd-Ignored"])
	s.post(records, "<p>", append(event, "Logd-Header-ce-specversion: 1.0")...).expect(200, `"offset":0`)
	s.get(records).expect(200, `"headers":{"ce-source":"/a%20b,100%","ce-specversion":"1.0","content-type":"text/html"}`)
	got := s.get(records+"/0", "Origin: "+origin).header
	for name, want := range map[string]string{
		"ce-source": "/a%20b,100%", "Logd-Header-ce-specversion": "1.0", "Logd-Header-content-type": "text/html", "Content-Type": "application/octet-stream",
	} {
		require.Equal(w, []string{want}, got.Values(name))
	}
	require.Equal(w, []string{"Origin", "Accept-Encoding"}, got["Vary"])
	require.Contains(w, got.Get("Access-Control-Expose-Headers"), "ce-source")

	s.post(records, linesOf("a"), asLines, "ce-id: 1").expect(400, "ce-*")
	s.post(records, `{"value":"","headers":{"ce-id":"a\r\nb: c","ce-\n":""}}`, asLines).expect(200)
	require.Equal(w, "a%0D%0Ab: c", s.get(records+"/1").header.Get("ce-id"))
	s.post(records, "", "ce-id: "+strings.Repeat("x", 5000)).expect(200)
	require.Equal(w, []string{"ce"}, s.get(records + "/2").header["Logd-Omitted"])
}

func testLogdHeaders(w fixture) {
	const records = "/v1/topics/timed/records"
	s := w.start()
	for _, same := range []string{"2020-01-01T00:00:00Z", "Wed, 01 Jan 2020 00:00:00 GMT", "1577836800"} {
		s.post(records, "a", "Logd-Time: "+same, "Idempotency-Key: 1").expect(200, `"offset":0`)
	}
	s.post(records, "a", "Logd-Time: now", "Idempotency-Key: 1").expect(200, `"offset":0`) // a retry may read the clock again
	require.Equal(w, "2020-01-01T00:00:00Z", s.get(records+"/0").header.Get("Logd-Time"))
	s.post(records, "x", "Logd-Time: 01/02/2024").expect(400, "Logd-Time")
	s.post(records, linesOf("b")+`{"value":"c","time":"2023-01-01 10:00:00Z"}`, asLines, "Logd-Time: 2022-01-01").expect(200)
	for _, path := range []string{"/log.v1.Topics/Produce", "/log.v1.Jobs/Schedule"} {
		s.post(path, "{}", asJSON, "Logd-Delay: 1h").expect(400, "Logd-Delay")
	}
	for _, slip := range []string{"Logd-Due: 24h", "Logd-TTL: 1", "Logd-Kye: k", "Logd-Partition: 1"} {
		s.post(records, "x", slip).expect(400, "INVALID")
	}
	for _, header := range []string{"Logd-Key: k", "Logd-Time: now", "Logd-Header-a: b", "ce-id: 1", "Logd-Tombstone: true"} {
		s.post("/", `{"record":{"value":"eA=="}}`, header).expect(400, "without it")
		s.post("/v1/batches", `{"parts":[{"topic":"timed","records":[{"value":"x"}]}]}`, header).expect(400, "without it")
		s.post("/log.v1.Topics/Produce", `{"topic":"timed","record":{}}`, asJSON, header).expect(400, "without it")
	}
	s.post("/v1/topics/timed/queues/q/ack?action=retry&receipts=r", "", "Logd-Delay: 1h").expect(400, "Logd-Delay")
	s.post("/v1/topics/timed/cursors/c/next", "", "Logd-Done: token").expect(400, "parameter done")
	s.get(records, "Logd-Key: k").expect(400, "parameter key")
	s.get(records, "Logd-Clean-Offset: 0").expect(400, "parameter clean_offset")

	require.Empty(w, s.post(records, "d", "Logd-Key: k", "Logd-Session: s", "Logd-Client: 1").expect(200).header["Logd-Ignored"])
	var forwarded []string
	for name, values := range s.get(records + "/3").header {
		if strings.HasPrefix(name, "Logd-") {
			forwarded = append(forwarded, name+": "+values[0])
		}
	}
	copied := s.post("/v1/topics/timed-copy/records", "d", append(forwarded, "Logd-Partition: 1")...).expect(200)
	require.Contains(w, copied.header.Get("Logd-Ignored"), "Logd-Offset")
	list := s.get(records).expect(200, `"2022-01-01T00:00:00Z","value":"b"`, `"2023-01-01T10:00:00Z","value":"c"`)
	require.Equal(w, "abcd", list.values())
}

func testTrailingSlashes(w fixture) {
	s := w.start()
	s.post("/v1/topics/slash/records/?expected_offset=0", "a").expect(200)
	for path, status := range map[string]int{"/": 200, "/slash/": 200, "/sl%61sh/records/0/": 200, "/slash//": 404, "/slash%2F": 404, "//records/": 404} {
		s.get("/v1/topics" + path).expect(status)
	}
	s.do("DELETE", "/v1/topics/slash/cursors/", "").expect(405)
}
