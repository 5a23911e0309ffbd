package httpdoor_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

// validWrites has what a route needs besides its path. A new route that needs something fails the test until it is here.
var validWrites = map[string]struct{ query, body string }{
	"PUT /keys":                    {query: "?key=k"},
	"DELETE /keys":                 {query: "?key=k"},
	"PATCH ":                       {query: "?retain_age=9d"},
	"POST /trim":                   {query: "?before=1"},
	"POST /erase":                  {query: "?offsets=0"},
	"POST /cursors/{name}/next":    {query: "?done={done}"},
	"PUT /cursors/{name}":          {query: "?done={done}"},
	"POST /cursors/{name}/rewind":  {query: "?to=1"},
	"POST /queues/{name}/ack":      {query: "?receipts={receipt}"},
	"PUT /queues/{name}":           {query: "?lease=99s"},
	"PATCH /queues/{name}":         {query: "?lease=99s"},
	"POST /queues/{name}/cancel":   {query: "?offsets=0"},
	"POST /queues/{name}/move":     {query: "?offsets=1&due=1h"},
	"POST /queues/{name}/redrive":  {query: "?offsets=1"},
	"POST /queues/{name}/rewind":   {query: "?to=1"},
	"POST /v1/groups/{name}/reset": {query: "?to=latest"},
	"POST /v1/transactions/abort":  {query: "?transactional_id=idle"},
	"POST /v1/batches":             {body: `{"parts":[{"topic":"{topic}","records":[{"value":"v"}]}]}`},
	"POST /":                       {body: `{"record":{"value":"dg=="}}`},
	"POST /log.v1.Topics/Produce":  {body: `{"topic":"{topic}","record":{"value":"dg=="}}`},
}

func testEveryWriteEvaluatesConditions(w fixture) {
	const topic = "/v1/topics/conditional"
	s := w.start(func(c *config.Proxy) { c.Listener.Topic = "conditional" })
	var table struct{ Routes []string }
	require.NoError(w, json.Unmarshal([]byte(s.get("/no-route").expect(404).body), &table))
	require.Contains(w, table.Routes, "DELETE /v1/topics/{topic}")
	drifting := regexp.MustCompile(`,"(lag_ms|bytes|stored_bytes|held_bytes)":\d+`)
	state := func() (all string) {
		for _, path := range []string{"/v1/topics?prefix=conditional", topic + "/records", topic + "/cursors", topic + "/queues"} {
			all += s.get(path).expect(200).body
		}
		return drifting.ReplaceAllString(all, "")
	}
	for _, route := range append(table.Routes, "POST /log.v1.Topics/Produce") {
		method, path, _ := strings.Cut(route, " ")
		if method == "GET" || strings.HasSuffix(path, "/lookup") {
			continue
		}
		s.do("DELETE", topic, "")
		s.put(topic+"?keys=history", "").expect(201)
		s.post(topic+"/records", strings.Repeat(`{"key":"k","value":"v"}`+"\n", 2), asLines).expect(200)
		s.put(topic+"/queues/n?lease=1h", "").expect(200)
		fill := strings.NewReplacer("{topic}", "conditional", "{name}", "n", "{key}", "k",
			"{done}", s.post(topic+"/cursors/n/next", "").field("done"), "{receipt}", s.post(topic+"/queues/n/receive", "").field("receipt"))
		s.post(topic+"/queues/n/move?offsets=1&due=2h", "").expect(200) // a job that a redrive takes
		valid := validWrites[strings.Replace(route, "/v1/topics/{topic}", "", 1)]
		body := fill.Replace(valid.body)
		if strings.HasPrefix(path, "/v1/groups/") { // n is a native cursor, which no group may take
			path = strings.Replace(path, "{name}", "conditional-group", 1)
			s.post(path+"?to=earliest&topic=conditional", "").expect(200, `"is_new":true`)
		}
		send := func(headers ...string) response {
			return s.do(method, fill.Replace(path+valid.query), body, append(headers, asJSON)...)
		}

		refusal, trueHeaders := 412, []string{"If-Match: *", `If-None-Match: "99"`}
		if path == "/v1/batches" { // its conditions are in its body
			refusal, trueHeaders = 400, nil
		}
		before := state()
		require.Equal(w, refusal, send(`If-Match: "other"`).status, route)
		ifAbsent := 400 // only a key and a topic can check it atomically
		if strings.Contains(path, "/keys") || route == "PUT /v1/topics/{topic}" {
			ifAbsent = 412
		}
		require.Equal(w, ifAbsent, send("If-None-Match: *").status, route)
		require.Contains(w, []int{400, 412}, send("If-Match: *", "If-None-Match: *").status, route)
		send("Logd-Due: 1h").expect(400, "Logd-Due", "Logd-Delay")
		send("Content-Range: bytes 1000-1003/1004").expect(400, "Content-Range")
		require.Equal(w, before, state(), route)

		got := send(append(trueHeaders, fmt.Sprintf("Content-Range: bytes 0-%d/%d", len(body)-1, len(body)))...)
		switch route {
		case "PUT /v1/topics/{topic}":
			got.expect(409, "TOPIC_EXISTS")
		case "POST /v1/transactions/abort": // only a Kafka client can open one
			require.Contains(w, got.body, "no such open transaction")
		default:
			require.Less(w, got.status, 300, "%s: %s", route, got.body)
		}
	}
}

func testConditionsOnAbsentResources(w fixture) {
	const topic = "/v1/topics/unborn"
	s := w.start()
	s.put(topic+"-sibling", "").expect(201)
	s.put(topic+"/queues/q", "", "If-Match: *").expect(412)
	s.put(topic+"/keys/k", "v").expect(409, "KEYS_DISABLED", "PUT /v1/topics/unborn?keys=history")
	s.put(topic+"/keys/k", "v", "Logd-Delay: 1h").expect(409, "KEYS_DISABLED")
	s.post("/v1/batches", `{"parts":[{"topic":"unborn-sibling","records":[{"value":"v"}]},{"topic":"unborn","key":"k","records":[{"value":"v"}]}]}`).expect(409)
	require.Empty(w, s.get(topic+"-sibling/records").expect(200).body)
	for _, list := range []string{"/v1/transactions", "/v1/groups"} {
		s.get(list+"?topic=unborn").expect(404, "TOPIC_NOT_FOUND")
		s.get(list + "?topic=unborn-sibling").expect(200)
	}
	s.put(topic, "", "If-Match: *").expect(412)
	s.put(topic, "", "If-None-Match: *").expect(201)
	s.put(topic, "", "If-None-Match: *").expect(412)
	for _, request := range []string{"POST 2/records", "PUT /queues/q2", "PUT /queues/q", "POST /queues/r/receive", "POST /cursors/q/next"} {
		method, path, _ := strings.Cut(request, " ")
		s.do(method, topic+path, "", "If-Match: *").expect(412, "CONFLICT", "does not exist")
		s.do(method, topic+path, "", "If-None-Match: *").expect(400, "If-None-Match")
		s.do(method, topic+path, "", "If-Match: *").expect(412, "does not exist")
		require.Less(w, s.do(method, topic+path, "").status, 300, request)
	}
	for _, partial := range []string{"bytes 0-3/5", "bytes 0-3/*", "bytes 0-4/5", "bytes 1-3/4", "bytes */4", "lines 0-3/4", ""} {
		s.put(topic+"/keys/k", "tail", "Content-Range: "+partial).expect(400, "Content-Range")
	}
	s.put(topic+"/keys/k", "tail", "Content-Range: bytes 0-3/4").expect(200, `"offset":0`)
}

func testErasureChangesTheTag(w fixture) {
	const topic, key = "/v1/topics/retagged", "/v1/topics/retagged/keys/ann"
	s := w.start()
	s.put(topic+"?keys=history", "").expect(201)
	old := s.put(key, "secret").expect(200).etag()
	neighbour := s.put(key+"e", "kept").expect(200).etag()
	s.post(topic+"/erase?offsets=0", "").expect(200)

	bare := strings.Trim(old, `"`) + "-erased"
	erased := `"` + bare + `"`
	s.get(key, "If-None-Match: "+old).expect(410)
	require.Equal(w, bare, s.get(topic+"/history/ann").header.Get("Logd-Last-Tag"))
	s.get(key, "If-Match: "+old).expect(410)
	s.put(key, "secret 2", "If-Match: *").expect(412)
	for _, header := range []string{"If-Match: " + old, `If-Match: "7", W/` + old, "If-Match: 7"} {
		require.Equal(w, erased, s.put(key, "secret 2", header).expect(412, "is erased").etag(), header)
	}
	s.do("DELETE", key, "", "If-Match: "+old).expect(412)
	s.post("/v1/batches", `{"parts":[{"topic":"retagged","key":"ann","if_match":`+old+`,"records":[{"value":"secret 2"}]}]}`).expect(409, bare)
	s.get(key).expect(410)
	s.put(key+"e", "changed", "If-Match: "+neighbour).expect(200)

	for _, form := range []string{"If-Match: TAG-erased", `If-Match: W/"TAG-erased-gzip"`, "If-Match: TAG, TAG-erased", "If-None-Match: TAG", "If-None-Match: *", "If-Match: OFFSET"} {
		written := s.put(key, "secret")
		s.post(topic+"/erase?offsets="+written.field("offset"), "").expect(200)
		s.put(key, "new", strings.NewReplacer("TAG", written.field("etag"), "OFFSET", written.field("offset")).Replace(form)).expect(200)
	}

	lookalike := s.put(key, "", "Logd-Header-logd-erased: true").expect(200).etag()
	require.Equal(w, lookalike, s.get(key).etag())
}
