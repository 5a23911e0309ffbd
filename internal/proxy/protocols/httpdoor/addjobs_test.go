package httpdoor_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestAddedJobs(t *testing.T) {
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes, o.Heartbeat, o.Logger = 1, 0, nil })
	for name, test := range map[string]func(fixture){
		"ids": testEachRecordHasAnID, "priorities": testLinesCarryPriorities, "duplicates": testEveryWriteReportsADuplicate,
		"unique": testUniqueJobsWait, "append-only": testGrowingBatchesAreCut,
	} {
		t.Run(name, func(t *testing.T) { test(fixture{t, c}) })
	}
}

func TestAddedJobsAreStoredOnceThroughAFailover(t *testing.T) {
	c := clustertest.Start(t)
	s := proxyClient{t: t}.withTransport("http://"+c.Proxy(), new(http.Transport))
	const records, count = "/v1/topics/t/records", 2560
	s.post(records, "first").expect(200)
	leader, err := c.WaitLeader(t.Context())
	require.NoError(t, err)
	tail := s.tail(records + "?from=0&n=100")
	killed := make(chan error, 1)
	go func() {
		_, err := io.Copy(io.Discard, tail.rest) // it ends once the append is in flight
		killed <- errors.Join(err, leader.Kill())
	}()
	s.post(records, numberedLines(count/2, `{"id":%d,"value":"a"}`+"\n"+`{"value":"b","priority":1}`), asLines).expect(200, `"last_offset":2560`)
	require.NoError(t, <-killed)
	s.post(records, "last").expect(200, fmt.Sprint(`"offset":`, count+1))
}

func numberedLines(n int, format string) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format+"\n", i)
	}
	return text.String()
}

func testEachRecordHasAnID(w fixture) {
	const records, row = "/v1/topics/outbox/records", `{"n":%d,"at":"1%[1]dh"}`
	const relay = records + "?split=lines&id_field=n&due_field=at"
	s := w.start()
	s.post(relay, numberedLines(2, row)).expect(200, `"offsets":[0,1],"duplicates":0`)
	grown := s.post(relay, numberedLines(150, row)).expect(200, `"count":150,"last_offset":149`, `"duplicates":2`)
	require.Empty(w, grown.header.Get("Logd-Duplicate"))
	require.Equal(w, 150, strings.Count(s.get(records+"?n=999").body, `"due"`))
	s.post(relay, `{"n":1,"at":null}`+"\n"+numberedLines(151, row)).expect(422, `record 1 with the id \"1\"`, `"count":0,"offsets":[null,0,1,`, `150],"duplicates":150`)
	s.post(relay, numberedLines(200, row), "Idempotency-Key: k").expect(400, "omit Idempotency-Key")
	s.post(relay+"&done=x", numberedLines(200, row)).expect(400, "omit the ids")
	s.post(relay, numberedLines(200, row)+"{}").expect(400, "line 201")
	const lines = `{"id":"a","value":"a"}` + "\n" + `{"value":"b"}`
	s.post(records+"?expected_offset=151", lines, asLines).expect(200, `"offsets":[151,152]`)
	s.post(records+"?expected_offset=151", lines, asLines).expect(409, "record 2", `"count":1,"offsets":[151,null]`)
	const idLast = `{"value":"c"}` + "\n" + `{"id":"d","value":"d"}`
	s.post(records+"?expected_offset=153", idLast, asLines).expect(200)
	s.post(records+"?expected_offset=153", idLast, asLines).expect(409, "record 1", `"count":0,"offsets":[null,154],"duplicates":1`)
}

func testLinesCarryPriorities(w fixture) {
	const records, copied = "/v1/topics/ranked/records", "/v1/topics/ranked-copy/records"
	s := w.start()
	for _, bad := range []string{"", "0", "10", "high"} {
		s.post(records, "x", "Logd-Priority: "+bad).expect(400, `like 3, not \"`+bad)
	}
	s.post(records, "x", "Logd-Priority: 1", "Logd-Delay: 1h").expect(400, "either")
	s.post("/log.v1.Topics/Produce", "{}", asJSON, "Logd-Priority: 1").expect(400, "Jobs/Add")
	s.post(records, linesOf("a")+`{"value":"b","priority":0}`, asLines).expect(400, "line 2")
	s.get(records).expect(404)

	lines := linesOf("a") + `{"value":"b","due":"1h"}` + "\n" + `{"value":"c","priority":2}` + "\n" + `{"value":"d","due":"1970-01-01T00:00:00.003Z"}`
	s.post(records, lines, asLines).expect(200, `"offsets":[0,1,2,3]`)
	s.post(records, strings.Repeat("x", 100_000), "Logd-Priority: 1").expect(200)
	s.post(records+"?split=text", numberedLines(70, "%d"), "Logd-Priority: 9").expect(200, `"count":70`)
	list := s.get(records).body
	require.Equal(w, []int{72, 1}, []int{strings.Count(list, `"priority"`), strings.Count(list, `"due"`)})
	s.post(copied, list, asLines).expect(200)
	require.Equal(w, list, s.get(copied).body)

	done := "?done=" + s.post("/v1/topics/ranked/queues/q/receive", "").field("receipt")
	s.post(copied+done, lines, asLines).expect(200, `"count":4`)
	s.post(copied+done, lines, asLines).expect(409, "ALREADY_DONE")
}

func testEveryWriteReportsADuplicate(w fixture) {
	const topic, plain = "/v1/topics/twice", "Accept: */*"
	s := w.start()
	s.put(topic+"?keys=history", "")
	for i, write := range [][4]string{
		{"POST", topic + "/records", "v", plain}, {"POST", topic + "/records", "v", "Logd-Delay: 1h"}, {"POST", topic + "/records", "v", "Logd-Priority: 1"},
		{"POST", topic + "/records", linesOf("ab"), asLines}, {"POST", topic + "/records", `{"key":"k","tombstone":true}`, asLines},
		{"PUT", topic + "/keys/k", "v", plain}, {"PUT", topic + "/keys/k", "v", "Logd-Delay: 1h"}, {"DELETE", topic + "/keys/k", "", plain},
		{"POST", "/v1/batches", `{"parts":[{"topic":"twice","key":"k","delete":true}]}`, plain}, {"POST", "/", `{"record":{}}`, plain},
	} {
		send := func() response {
			return s.do(write[0], write[1], write[2], write[3], fmt.Sprint("Idempotency-Key: ", i)).expect(200)
		}
		first, second := send(), send()
		require.Equal(w, first.body, second.body)
		require.Empty(w, first.header.Get("Logd-Duplicate")+first.header.Get("Logd-Ignored"), write)
		require.Equal(w, "true", second.header.Get("Logd-Duplicate"), write)
	}
}

func testUniqueJobsWait(w fixture) {
	const topic, absent = "/v1/topics/unique", "If-None-Match: *"
	s := w.start()
	s.put(topic+"/keys/ann", "v", absent, "Logd-Delay: 1h").expect(409, "KEYS_DISABLED")
	s.put(topic+"?keys=history&retain_age=1d&retain_size=1GiB&keep_unfinished=true", "").expect(201)
	s.put(topic+"/keys/ann", "v", "If-Match: *", "Logd-Delay: 2d").expect(400, "its key would expire")
	tag := s.put(topic+"/keys/ann", "v", absent, "Logd-Delay: 2d").expect(200).etag()
	require.Equal(w, tag, s.put(topic+"/keys/ann", "v", absent, "Logd-Delay: 1h").expect(412).etag())
	s.put(topic+"/keys/eve", "v", "Logd-Delay: 2d").expect(200)
	s.do("DELETE", topic+"/keys/ann", "", "Logd-Delay: 1h").expect(400)

	const batch = `{"parts":[{"topic":"unique","key":"ann","delete":true},{"topic":"unique","key":"bob","if_none_match":"*",%s}]}`
	for fields, want := range map[string]string{
		`"due":"1h"`: "either records", `"due":"1h","delete":true`: "at once", `"priority":11`: "like 3", `"due":"1h","records":[{"key":"x","value":""}]`: "differs",
		`"priority":1,"records":[` + strings.Repeat(`{"value":""},`, 63) + `{"value":""}]`: "at most 64",
	} {
		s.post("/v1/batches", fmt.Sprintf(batch, fields)).expect(400, "part 2", want)
	}
	s.get(topic+"/history/ann").expect(200, `"due"`)
	valid := fmt.Sprintf(batch, `"priority":5,"records":[{"value":"a"},{"value":"b"}]`)
	s.post("/v1/batches", valid).expect(200, `"offset":2}`, `"offset":4,"etag"`)
	s.post("/v1/batches", valid).expect(409, "etag")
	s.get(topic + "/keys/ann").expect(404)
	require.Equal(w, "ab", s.get(topic+"/history/bob").expect(200, `"priority":5`).values())
}

func testGrowingBatchesAreCut(w fixture) {
	const topic = "/v1/topics/growing"
	s := w.start()
	s.put(topic+"?append_only=true", "").expect(201)
	s.post(topic+"/records", numberedLines(64, `{"value":"%016350d"}`), asLines).expect(413, "gains")
	text := numberedLines(1001, "%01010d")
	for range 2 {
		s.post(topic+"/records?split=text&expected_offset=0", text, "Idempotency-Key: a").expect(200, `"offset":0,"count":1001,"last_offset":1000`)
		s.post(topic+"/records?split=text", text, "Idempotency-Key: b", "Logd-Delay: 1h").expect(200, `"last_offset":2001`)
		s.post(topic+"/records", numberedLines(64, `{"id":%d,"value":"%016350[1]d"}`), asLines).expect(200, `"last_offset":2065`)
	}
	require.Equal(w, strings.ReplaceAll(text, "\n", "")[900*1010:], s.get(topic+"/records?from=900&n=101").values())

	s.post(topic+"/records", strings.Repeat("x", record.MaxBytes-20)).expect(200)
	s.post(topic+"/records", s.get(topic+"/records?from=2066").body, asLines).expect(200)

	const late = "/v1/topics/protected-late"
	s.post(late+"/records?split=text", text, "Idempotency-Key: a").expect(200)
	s.do("PATCH", late+"?append_only=true", "").expect(200)
	s.post(late+"/records?split=text", text, "Idempotency-Key: a").expect(422)
}
