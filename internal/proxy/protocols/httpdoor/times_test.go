package httpdoor_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
)

func testLinesCarryDueTimes(w fixture) {
	const topic, copied = "/v1/topics/dated", "/v1/topics/dated-copy"
	s := w.start()
	at := time.Now().Add(48 * time.Hour).UTC().Format(time.RFC3339)
	due := fmt.Sprintf(`"due":%q`, at)
	lines := strings.Join([]string{
		`{"key":"k","json":{"a":1},` + due + `}`, `{"key":"k","value":"` + strings.Repeat("x", 100_000) + `",` + due + `}`,
		`{"value":"now"}`, `{"value":"past","due":"2020-01-01"}`, `{"value":"later","due":"1h"}`,
	}, "\n")
	for range 2 {
		s.post(topic+"/records?expected_offset=0", lines, asLines, "Idempotency-Key: dated").expect(200, `"offset":0,"count":5,"last_offset":4`)
	}
	for _, path := range []string{"/records", "/records?values=json", "/records?order=newest", "/records?key=k&preview=1", "/history/k"} {
		require.Equal(w, 2, strings.Count(s.get(topic+path).body, due), path)
	}
	require.Equal(w, 2, strings.Count(s.post(topic+"/cursors/c/next?n=9", "").body, due))
	tail := s.tail(topic + "/records?from=0&n=1")
	tail.next("id: -1@")
	tail.next("id: 0@.*" + due)

	s.post(copied+"/records", s.get(topic+"/records?with_times=true").body, asLines).expect(200)
	require.Equal(w, s.get(topic+"/records").body, s.get(copied+"/records").body)
	delivered := s.post(copied+"/queues/q/receive?n=9", "").expect(200, `"now"`, `"past"`)
	require.Equal(w, 2, strings.Count(delivered.body, `"receipt"`))

	s.post(copied+"/records?done="+delivered.field("receipt"), lines+strings.Repeat("\n"+linesOf("x"), 60), asLines).expect(413, "several due times")
	for _, line := range []string{`{"value":"v","due":"367d"}`, `{"value":"v","due":""}`, `{"key":"k","tombstone":true,"due":"1h"}`} {
		s.post(copied+"/records", lines+"\n"+line, asLines).expect(400, "line 6", "due")
	}
	s.post("/v1/batches", `{"parts":[{"topic":"dated-copy","records":[{"value":"v","due":"1h"}]}]}`).expect(400, "cannot schedule")

	s.post(copied+"/records", lines, asLines, "Logd-Delay: 1h").expect(200, `"offset":5`)
	s.get(copied+"/records?from=5&n=1").expect(200, due)
	s.get(copied+"/records?from=7&n=1").expect(200, `"due"`)
	require.NotContains(w, s.get(copied+"/records?from=8&n=1").expect(200, "past").body, `"due"`)
}

func testReadsHaveAppendTimes(w fixture) {
	const topic = "/v1/topics/stamped"
	s := w.start()
	const ownTimes = `{"topic":"stamped","record":{"key":"aw==","timestamp":1,"appendTime":2,"due":"9000000000000000000"}}`
	s.post("/log.v1.Topics/Produce", ownTimes, asJSON).expect(200)
	appended := s.get("/v1/topics?prefix=stamped").field("last_write")
	for _, single := range []response{s.get(topic + "/records/0"), s.get(topic + "/keys/k"), s.post(topic+"/cursors/c/next", "", asValue)} {
		require.Equal(w, appended, single.expect(200).header.Get("Logd-Append-Time"))
	}
	for path, method := range map[string]string{"/records": "GET", "/history/k": "GET", "/cursors/c/next": "POST"} {
		require.Equal(w, appended, s.do(method, topic+path+"?with_times=true", "").field("append_time"))
		require.NotRegexp(w, "append_time|due", s.do(method, topic+path, "").expect(200).body)
	}
	require.NotRegexp(w, `append_time|"due"`, s.post(topic+"/queues/q/receive", "").expect(200, "receipt").body)
}
