package httpdoor_test

import (
	"errors"
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

const asValue = "Accept: application/octet-stream"

func cursorsRemember(w world) {
	const at, cursor = "/v1/topics/read/records", "/v1/topics/read/cursors/c"
	s := w.start()
	s.post(at, linesOf("abc"), asLines).has(200)
	s.get(cursor).has(404, "CURSOR_NOT_FOUND")
	s.get(cursor + "%ff").has(400)
	s.get(cursor + "/next").has(405)
	a := s.post(cursor+"/next?done=", "", asValue).has(200, "a").header.Get("Logd-Done")
	s.post(cursor+"/next", `{"done":"`+a+`","wait":null}`).has(200, `{"record":{"offset":1,`, `"done":"`)
	for _, body := range []string{"done=" + a, `{"don":""}`, `{"done":"x"}`, `{"wait":20}`, `{"wait":"-1s"}`} {
		s.post(cursor+"/next", body).has(400)
	}
	b := s.post(cursor+"/next?done="+a, "", asValue).has(200, "b").header.Get("Logd-Done")
	s.do("PUT", cursor+"?done="+b, "").has(204)
	s.get(cursor).has(200, `"next_offset":2,"lag":1`)
	c := w.start().post(cursor+"/next", "", asValue).has(200, "c").header.Get("Logd-Done")

	const out = "/v1/topics/read.out/records?done="
	s.post(at, "x", "Logd-Done: "+c).has(400, "query")
	s.post(out, "x").has(400, "done")
	s.post(out+c, linesOf(strings.Repeat("x", 1001)), asLines).has(413, "one batch")
	s.post(out+c, linesOf("CC"), asLines).has(200, `"offset":0`)
	s.post(out+c, "x").has(409, "ALREADY_DONE")
	require.Equal(w, c, s.post(cursor+"/next?wait=10ms", "", asValue).has(204).header.Get("Logd-Done"))
	s.post(cursor+"/next", "").has(200, `{"done":"`+c+`"}`)

	s.post(cursor+"/rewind", "").has(400, "to: ")
	s.post(cursor+"/rewind?to=9", "").has(416)
	s.post(cursor+"/rewind?to=-2", "").has(200, `"next_offset":1`)
	s.post(cursor+"/next?done="+c, "").has(409, "CURSOR_MOVED")
	s.get("/v1/topics/read/cursors").has(200, `"name":"c"`)
	s.get("/v1/topics/read/cursors?after=c").has(200, `"cursors":[]`)
	s.do("DELETE", cursor, "").has(204)
	s.get(cursor).has(404)
}

func queuesShare(w world) {
	const at, queue = "/v1/topics/jobs/records", "/v1/topics/jobs/queues/q"
	s := w.start()
	s.post(at, linesOf("-abc"), asLines).has(200)
	s.do("PUT", queue+"?paused=maybe", "").has(400)
	s.get(queue).has(404, "QUEUE_NOT_FOUND")
	s.do("PUT", queue+"?offset=1", `{"lease":"1h","max_attempts":3,"paused":true}`).has(200, `"paused":true`)
	s.post(queue+"/receive", "").has(200, `{"deliveries":[]}`)
	s.do("PUT", queue+"?paused=false", "").has(200, `"lease_ms":3600000,"max_attempts":3`)
	s.post(queue+"/receive?n=2", "", asValue).has(400)
	receive := func(value, attempt string) string {
		got := s.post(queue+"/receive?wait=50s", "", asValue).has(200, value)
		require.Equal(w, attempt, got.header.Get("Logd-Attempt"))
		return got.header.Get("Logd-Receipt")
	}
	a, b, c := receive("a", "1"), receive("b", "1"), receive("c", "1")
	ack := func(query string) answer { return s.post(queue+"/ack?receipts="+query, "") }
	for _, query := range []string{"", a + "&action=", a + "&action=retri", a + "&action=retry&delay=x"} {
		ack(query).has(400)
	}
	ack(a+"&action=retry").has(200, `["ok"]`)
	ack(a+","+b+"&action=extend").has(200, `["stale","ok"]`, `"lease_ms":`)
	ack(receive("a", "2")+"&action=give_up&reason=too+hard").has(200, `["ok"]`)
	s.get("/v1/topics/jobs.dead/records").has(200, `"logd-dead-reason":"too hard"`)
	for range 2 {
		s.post("/v1/topics/jobs.out/records?done="+b, "B", "Idempotency-Key: "+b).has(200, `"offset":0`)
	}
	s.post(queue+"/ack", fmt.Sprintf(`{"receipts":[%q,%q]}`, b, c)).has(200, `["already_done","ok"]`)
	s.get("/v1/topics/jobs/queues").has(200, `"lag":0`, `"dead":1`)
	s.post("/v1/topics/jobs/records", "d").has(200)
	ack(c+"&n=2").has(200, `"value":"d"`)
	ack(c+"&n=2").has(200, `"deliveries":[]`)

	const waits = "POST " + queue + "/receive?wait=5m HTTP/1.0\r\n" + asValue + "\r\n\r\n"
	gone := s.say(waits)
	s.comesTo(queue, `"waiting":1`)
	require.NoError(w, gone.Close())
	s.comesTo(queue, `"waiting":0`)
	other := w.start()
	drained := other.say(waits)
	s.comesTo(queue, `"waiting":1`)
	require.NoError(w, other.Drain(w.Context()))
	require.Regexp(w, " 204 |DRAINING", readAll(w.T, drained))
	s.do("DELETE", queue, "").has(204)
	ack(c).has(404, "QUEUE_NOT_FOUND")
}

// comesTo repeats a GET until the body of the answer contains the given text.
func (s site) comesTo(path, part string, headers ...string) {
	s.t.Helper()
	testutil.Eventually(s.t, bound, func() error {
		if body := s.get(path, headers...).body; !strings.Contains(body, part) {
			return errors.New(body)
		}
		return nil
	})
}
