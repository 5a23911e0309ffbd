package httpdoor_test

import (
	"errors"
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

const asValue = "Accept: application/octet-stream"

func testCursors(w fixture) {
	const records, cursor = "/v1/topics/read/records", "/v1/topics/read/cursors/c"
	s := w.start()
	s.post(records, linesOf("abc"), asLines).expect(200)
	s.get(cursor).expect(404, "CURSOR_NOT_FOUND")
	s.get(cursor + "%ff").expect(400)
	s.get(cursor + "/next").expect(405)
	a := s.post(cursor+"/next?done=", "", asValue).expect(200, "a").header.Get("Logd-Done")
	s.post(cursor+"/next", `{"done":"`+a+`","wait":null}`).expect(200, `{"record":{"offset":1,`, `"done":"`)
	for _, body := range []string{"done=" + a, `{"don":""}`, `{"done":"x"}`, `{"wait":20}`, `{"wait":"-1s"}`} {
		s.post(cursor+"/next", body).expect(400)
	}
	b := s.post(cursor+"/next?done="+a, "", asValue).expect(200, "b").header.Get("Logd-Done")
	s.do("PUT", cursor+"?done="+b, "").expect(204)
	s.get(cursor).expect(200, `"next_offset":2,"lag":1`)
	c := w.start().post(cursor+"/next", "", asValue).expect(200, "c").header.Get("Logd-Done")

	const out = "/v1/topics/read.out/records?done="
	s.post(records, "x", "Logd-Done: "+c).expect(400, "query")
	s.post(out, "x").expect(400, "done")
	s.post(out+c, linesOf(strings.Repeat("x", 1001)), asLines).expect(413, "one batch")
	s.post(out+c, linesOf("CC"), asLines).expect(200, `"offset":0`)
	s.post(out+c, "x").expect(409, "ALREADY_DONE")
	idle := s.post(cursor+"/next?wait=10ms", "", asValue).expect(204).header.Get("Logd-Done")
	s.post(cursor+"/next?done="+idle, "").expect(200, `{"done":"`+idle+`"}`)

	s.post(cursor+"/rewind", "").expect(400, "to: ")
	s.post(cursor+"/rewind?to=9", "").expect(416)
	s.post(cursor+"/rewind?to=-2", "").expect(200, `"next_offset":1`)
	s.post(cursor+"/next?done="+c, "").expect(409, "CURSOR_MOVED")
	s.get("/v1/topics/read/cursors").expect(200, `"name":"c"`)
	s.get("/v1/topics/read/cursors?after=c").expect(200, `"cursors":[]`)
	s.do("DELETE", cursor, "").expect(204)
	s.get(cursor).expect(404)

	first := s.post(cursor+"/next?wait=1m&n=2", "").expect(200, `"a"`, `"b"`).field("done")
	s.post(cursor+"/next?wait=10ms&n=2", "").expect(200, `"records":[]`, `"standby":true`)
	require.Equal(w, "true", s.post(cursor+"/next?wait=10ms", "", asValue).expect(204).header.Get("Logd-Standby"))
	s.do("PUT", cursor+"?done="+first, "").expect(204)
	s.post(cursor+"/next?wait=1m", "", asValue).expect(200, "c")
	s.post(cursor+"/next?take_over_after=10ms", "").expect(400, "take_over_after")
	s.post(cursor+"/next?wait=20s&take_over_after=1s", "", asValue).expect(200, "c")
}

func testQueues(w fixture) {
	const records, queue = "/v1/topics/jobs/records", "/v1/topics/jobs/queues/q"
	s := w.start()
	s.post(records, linesOf("-abc"), asLines).expect(200)
	s.do("PUT", queue+"?paused=maybe", "").expect(400)
	s.get(queue).expect(404, "QUEUE_NOT_FOUND")
	s.do("PUT", queue+"?offset=1", `{"lease":"1h","max_attempts":3,"paused":true}`).expect(200, `"paused":true`)
	s.post(queue+"/receive", "").expect(200, `{"deliveries":[]}`)
	s.do("PUT", queue+"?paused=false", "").expect(200, `"lease_ms":3600000,"max_attempts":3`)
	s.post(queue+"/receive?n=2", "", asValue).expect(400)
	receive := func(value, attempt string) string {
		got := s.post(queue+"/receive?wait=50s", "", asValue).expect(200, value)
		require.Equal(w, attempt, got.header.Get("Logd-Attempt"))
		return got.header.Get("Logd-Receipt")
	}
	a, b, c := receive("a", "1"), receive("b", "1"), receive("c", "1")
	ack := func(query string) response { return s.post(queue+"/ack?receipts="+query, "") }
	for _, query := range []string{"", a + "&action=", a + "&action=retri", a + "&action=retry&delay=x"} {
		ack(query).expect(400)
	}
	ack(a+"&action=retry&delay=0").expect(200, `["ok"]`)
	ack(a+","+b+"&action=extend").expect(200, `["stale","ok"]`, `"lease_ms":`)
	ack(receive("a", "2")+"&action=give_up&reason=too+hard").expect(200, `["ok"]`)
	s.get("/v1/topics/jobs.dead/records").expect(200, `"logd-dead-reason":"too hard"`)
	for range 2 {
		s.post("/v1/topics/jobs.out/records?done="+b, "B", "Idempotency-Key: "+b).expect(200, `"offset":0`)
	}
	s.post(queue+"/ack", fmt.Sprintf(`{"receipts":[%q,%q]}`, b, c)).expect(200, `["already_done","ok"]`)
	s.get("/v1/topics/jobs/queues").expect(200, `"lag":0`, `"dead":1`)
	s.post("/v1/topics/jobs/records", "d").expect(200)
	ack(c+"&n=2").expect(200, `"value":"d"`)
	ack(c+"&n=2").expect(200, `"deliveries":[]`)

	const waitingRequest = "POST " + queue + "/receive?wait=5m HTTP/1.0\r\n" + asValue + "\r\n\r\n"
	abandoned := s.sendRaw(waitingRequest)
	s.awaitBody(queue, `"waiting":1`)
	require.NoError(w, abandoned.Close())
	s.awaitBody(queue, `"waiting":0`)
	other := w.start()
	drained := other.sendRaw(waitingRequest)
	s.awaitBody(queue, `"waiting":1`)
	require.NoError(w, other.Drain(w.Context()))
	require.Regexp(w, " 204 |DRAINING", readAll(w.T, drained))
	s.do("DELETE", queue, "").expect(204)
	ack(c).expect(404, "QUEUE_NOT_FOUND")
	s.post(queue+"/receive", "").expect(404, "QUEUE_NOT_FOUND")
}

// awaitBody repeats a GET until the body of the response contains the given text.
func (s proxyClient) awaitBody(path, part string, headers ...string) {
	s.t.Helper()
	testutil.Eventually(s.t, bound, func() error {
		if body := s.get(path, headers...).body; !strings.Contains(body, part) {
			return errors.New(body)
		}
		return nil
	})
}
