package httpdoor_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
	"google.golang.org/genproto/googleapis/rpc/errdetails"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func testValuesRoundTrip(w fixture) {
	const records = "/v1/topics/values/records"
	s := proxyClient{t: w.T}.withTransport("http://"+w.cluster.Proxy(), new(http.Transport)) // the proxy of logd dev
	value := "\ufeffa=b&c\r\n\x00\xff<script>"
	for range 2 {
		s.post(records, value, "Content-Type: text/html", "Idempotency-Key: 1", "Logd-Key: %C3%A9%0D%0ASet-Cookie: a", "Logd-Header-By: a", "Logd-Header-By: b").
			expect(200, `{"topic":"values","offset":0}`)
	}
	got := s.get(records+"/0?linearizable=true", "Accept: text/html").expect(200)
	require.Equal(w, value, got.body)
	for name, want := range map[string]string{
		"Content-Type": "application/octet-stream", "X-Content-Type-Options": "nosniff", "Logd-Offset": "0",
		"Logd-Key": "%C3%A9%0D%0ASet-Cookie: a", "Set-Cookie": "", "Logd-Header-By": "a,b",
	} {
		require.Equal(w, want, strings.Join(got.header[name], ","), name)
	}
	require.Contains(w, got.header.Get("Content-Security-Policy"), "sandbox")
	list := s.get(records, "Logd-Position: "+got.header.Get("Logd-Position")).expect(200, `"headers":{"by":["a","b"]},"value":{"base64":`)
	s.post("/v1/topics/copy/records", list.body, asLines).expect(200)
	require.Equal(w, list.body, s.get("/v1/topics/copy/records").body)

	s.post(records, "").expect(200)
	require.Empty(w, s.get(records+"/1").expect(200).body)
	long := strings.Repeat("k", 9000)
	s.post(records, `{"value":"v","key":"`+long+`","headers":{"h":"`+long+`"}}`, asLines).expect(200)
	require.Equal(w, []string{"key", "headers"}, s.get(records+"/2").expect(200, "v").header["Logd-Omitted"])
}

func testLinesAreAppended(w fixture) {
	const records = "/v1/topics/lines/records"
	s, text := w.start(), linesOf("aé")
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	require.NoError(w, err)
	for _, same := range []string{text, strings.TrimSpace(text), "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n\r\n"), strings.ReplaceAll(text, "\n", "\r"), wide} {
		s.post(records, same, asLines+"; charset=utf-8", "Idempotency-Key: 1").expect(200, `"offset":0,"count":2,"last_offset":1`)
	}
	for line, why := range map[string]string{
		`{"value":"a"}{"value":"b"}`: "--data-binary", `{"valu":"a"}`: "unknown field", `{"key":"a"}`: "missing",
		`{"value":{"id":1}}`: "neither", `{"value":{"base64":"!"}}`: "neither", "{\"value\":\"\xe9\"}": "UTF-8", `{"value":"\ud83d"}`: "surrogate",
		`[1]`: "an object", `{`: "incomplete", `{"value":"a","time":"9999-01-01T00:00:00Z"}`: "9999",
	} {
		s.post(records, text+line, asLines).expect(400, "line 3: ", why)
	}
	s.post(records, "\n", asLines).expect(400, "no line")
	s.post(records, text, asLines, "Logd-Key: k").expect(400, "their own keys")
	s.post(records+"?expected_offset=1", text, asLines).expect(409, "CONFLICT", `"count":0`)
	s.post(records, strings.Repeat(`{"value":"`+strings.Repeat("x", 530_000)+"\"}\n", 2), asLines).expect(413, "atomic")
	s.post(records, `{"value":"`+strings.Repeat("x", 1<<20-100)+`"}`, asLines).expect(413)
	require.Equal(w, "aé", s.get(records).values())
}

func testManyLinesAreRepeatable(w fixture) {
	const records, key = "/v1/topics/many/records", "Idempotency-Key: 1"
	s, letters := w.start(), strings.Repeat("abcde", 500)
	s.post(records, linesOf(letters)+"?", asLines).expect(400, "line 2501")
	s.post(records+"?expected_offset=0", linesOf(letters[:1000]), asLines, key).expect(200) // the lines that a proxy appended before it died
	slow := w.start(func(c *config.Proxy) { c.Limits.RequestRate = 2 })                     // its third batch has to wait
	for _, through := range []proxyClient{slow, s} {
		through.post(records+"?expected_offset=0", linesOf(letters), asLines, key).expect(200, `"offset":0,"count":2500,"last_offset":2499`)
	}
	s.post(records, linesOf(letters[:2499]+"x"), asLines, key).expect(422, `"count":2000`)
	require.Equal(w, letters, s.get(records+"?n=9999").values())
	require.Equal(w, letters[:100], s.get(records).values())
}

func testListSelection(w fixture) {
	const topic, records = "/v1/topics/list", "/v1/topics/list/records"
	s := w.start()
	s.do("PUT", topic, `{"retain_seconds":1}`).expect(400)
	s.do("PUT", topic, "").expect(201, `"name":"list"`)
	s.do("PUT", topic, "").expect(409, "TOPIC_EXISTS")
	require.Empty(w, s.get(records).values())
	s.post(records, linesOf("abcde"), asLines).expect(200)
	for query, want := range map[string]string{
		"": "abcde", "from=earliest&n=2": "ab", "from=latest": "", "from=3": "de", "from=5": "", "from=-1": "e", "from=-9": "abcde",
		"from=1h": "abcde", "from=1000-01-01": "abcde", "from=9000-01-01T00:00:00Z": "",
	} {
		require.Equal(w, want, s.get(records+"?"+query).values(), query)
	}
	require.Equal(w, "3", s.do("HEAD", records+"?from=1&n=2", "").expect(200).header.Get("Logd-Next"))
	s.get(topic).expect(200, `"lowest_offset":0,"next_offset":5`)
	s.get("/v1/topics?prefix=list").expect(200, `{"topics":[{"name":"list"`, `"more":false`)
	s.awaitAdminLine("/metrics", `logproxy_requests_total{code="OK",method="ConsumeStream",upstream="node1.*"} 8`)
}

func testBookAPI(w fixture) {
	s := w.start(func(c *config.Proxy) { c.Listener.Topic = "book" })
	s.post("/", `{"record":{"value":"aGk="}}`).expect(200, `{"offset":0}`)
	s.do("GET", "/", `{"offset":0}`).expect(200, `{"record":{"value":"aGk=","offset":0}}`)
	s.do("GET", "/", `{"offset":1}`).expect(404, "OFFSET_OUT_OF_RANGE")
	s.post("/", "hello").expect(400, "/v1/topics/")
	s.post("/", "").expect(400, "missing")
	require.Equal(w, "hi", s.get("/v1/topics/book/records").values())
}

func testErrors(w fixture) {
	const records = "/v1/topics/errors/records"
	s := w.start()
	s.get(records).expect(404, "TOPIC_NOT_FOUND")
	s.post(records, "a", "Idempotency-Key: 1").expect(200)
	s.post(records, "b", "Idempotency-Key: 1").expect(422, "REQUEST_ID_REUSED")
	s.post(records+"?expected_offset=0", "b").expect(409, "CONFLICT", `"next":"1"`)
	for _, query := range []string{"expected_ofset=0", "expected_offset=", "expected_offset=1&expected_offset=0", "expected_offset=0;", "%ff=1"} {
		s.post(records+"?"+query, "b").expect(400, "INVALID")
	}
	for _, header := range []string{"Logd-Key: 100%", "Logd-Header-A: %", "Logd-Header-%ff: a", "Idempotency-Key: "} {
		s.post(records, "b", header).expect(400, "INVALID")
	}
	s.post(records, "b", "Content-Encoding: br").expect(415)
	s.post(records, strings.Repeat("b", 1<<20-100)).expect(413, `"too_large":"true"`)
	s.post(records, strings.Repeat("b", 2<<20)).expect(413)
	for path, status := range map[string]int{"/1": 416, "?from=2": 416, "/x": 400, "?from=x": 400, "?n=0": 400, "?topic_id=9999": 404, "/0?linearizable=x": 400} {
		s.get(records + path).expect(status)
	}
	s.get("/v1/topics/%ff/records").expect(400, "topic")
	s.get("/v1/topic").expect(404, "POST /v1/topics/{topic}/records")
	require.Equal(w, "GET, HEAD, POST", s.do("DELETE", records, "").expect(405).header.Get("Allow"))
	s.get("/").expect(200, "/openapi.json")
	require.Equal(w, "a", s.get(records).values())
}

func testTailsResume(w fixture) {
	const records = "/v1/topics/tail/records"
	s := w.start()
	s.post(records, "a").expect(200)
	live := s.tail(records)
	start := live.next(`id: 0@\d+\.\w{8} $`)
	s.post(records, "b\n\ndata: x").expect(200)
	id := live.next(`id: 1@\d+\.\w{8} data: {"offset":1,.*"value":"b\\n\\ndata: x"} $`)
	s.post(records, "c").expect(200)
	for id, want := range map[string]string{start: `"offset":1`, id: `"offset":2`, "1": `"offset":2`, "-1": `"offset":0`} {
		s.get(records+"?from=latest&n=1", asEvents, "Last-Event-ID: "+id).expect(200, want)
	}
	s.get(records+"?n=1", asEvents, "Last-Event-ID: "+id[:len(id)-8]+"restored").expect(200, "event: reset", `"offset":0`)
	s.get(records+"?from=2020-01-01T06:00:00+01:00").expect(200, `"offset":0`)
	s.post("/"+records, "d").expect(404)
	s.get(records, asEvents, "Last-Event-ID: x").expect(400)
	require.Contains(w, s.get(records, asEvents, "Last-Event-ID: 9").body, "OFFSET_OUT_OF_RANGE")
	live.close()
	s.awaitAdminLine("/metrics", "logproxy_calls 0")
}

func testTailsOutliveTheirTopic(w fixture) {
	const records = "/v1/topics/twice/records"
	s := w.start()
	live := s.tail(records)
	live.next("id: -1 $")
	s.post(records, "a").expect(200)
	_, topicID, _ := strings.Cut(live.next(`id: -1@\d+\.\w{8} $`), "@")
	topicID, _, _ = strings.Cut(topicID, ".")
	old := live.next(`id: 0@.*"a"`)
	pinned := s.tail(records + "?topic_id=" + topicID)
	pinned.next("id: ")

	_, err := w.topics(w.cluster.Nodes()[0].Addr(), w.tls(tlsconf.RoleAdmin)).DeleteTopic(w.Context(), &logv1.DeleteTopicRequest{Topic: "twice"})
	require.NoError(w, err)
	pinned.next("event: failure .*TOPIC_NOT_FOUND")
	s.do("PUT", "/v1/topics/twice", "").expect(201)
	s.post(records, linesOf("bc"), asLines).expect(200)
	for _, tail := range []response{live, s.tail(records, "Last-Event-ID: "+old)} {
		tail.next("event: reset id: -1 data: .*TOPIC_NOT_FOUND")
		tail.next(`id: -1@\d+\.\w{8} $`)
		tail.next(`id: 0@.*"b"`)
	}
}

func testWithoutANode(w fixture) {
	const records = "/v1/topics/none/records"
	silent := testutil.Listen(w)
	w.Cleanup(func() { _ = silent.Close() })
	useSilentNode := func(c *config.Proxy) { c.Discovery[0].Nodes = []string{silent.Addr().String()} }
	s := w.run(proxy.Deps{}, useSilentNode, func(c *config.Proxy) { c.Produce.HoldTimeout = 50 * time.Millisecond })
	require.Equal(w, "1", s.post(records, "a").expect(503, "NOT_SENT").header.Get("Retry-After"))
	s.get(records).expect(503, "NOT_READ")
	for _, s := range []proxyClient{s, w.run(proxy.Deps{}, useSilentNode)} {
		waiting := s.tail(records)
		require.NoError(w, s.Drain(w.Context()))
		waiting.next("event: failure .*DRAINING")
	}
}

func testConnectClients(w fixture) {
	s, ctx := w.start(), w.Context()
	for topic, option := range map[string]connect.ClientOption{"gzip": connect.WithSendGzip(), "json": connect.WithProtoJSON(), "web": connect.WithGRPCWeb(), "grpc": connect.WithGRPC()} {
		producer := func(method string) *connect.Client[logv1.TopicProduceRequest, logv1.ProduceResponse] {
			return connect.NewClient[logv1.TopicProduceRequest, logv1.ProduceResponse](s.client, s.url+"/log.v1.Topics/"+method, option)
		}
		produce := func(id string, at uint64) (*connect.Response[logv1.ProduceResponse], error) {
			req := connect.NewRequest(&logv1.TopicProduceRequest{Topic: topic, Record: &logv1.Record{Value: []byte{0xff}}, ExpectedOffset: &at})
			req.Header().Set("logd-request-id", id)
			return producer("Produce").CallUnary(ctx, req)
		}
		for range 2 {
			resp, err := produce("a", 0)
			require.NoError(w, err, topic)
			require.NotEmpty(w, resp.Header().Get("logd-position"))
		}
		_, err := produce("b", 0)
		var refusal *connect.Error
		require.ErrorAs(w, err, &refusal)
		detail, err := refusal.Details()[0].Value()
		require.NoError(w, err)
		require.Equal(w, "CONFLICT", detail.(*errdetails.ErrorInfo).GetReason())

		stream, err := connect.NewClient[logv1.TopicConsumeRequest, logv1.ConsumeResponse](s.client, s.url+"/log.v1.Topics/ConsumeStream", option).
			CallServerStream(ctx, connect.NewRequest(&logv1.TopicConsumeRequest{Topic: topic, Offset: 1}))
		require.NoError(w, err)
		require.NotEmpty(w, stream.ResponseHeader().Get("logd-position"))
		_, err = produce("c", 1)
		require.NoError(w, err)
		require.True(w, stream.Receive(), stream.Err())
		require.Equal(w, []byte{0xff}, stream.Msg().GetRecord().GetValue())
		require.NoError(w, stream.Close())

		_, err = producer("ProduceStream").CallClientStream(ctx).CloseAndReceive()
		require.ErrorContains(w, err, "unimplemented: ProduceStream is a client stream")
	}
	for _, m := range logv1.Topics_ServiceDesc.Methods {
		var got struct{ Code string }
		require.NoError(w, json.Unmarshal([]byte(s.post("/log.v1.Topics/"+m.MethodName, "{}", asJSON).body), &got))
		require.NotEqual(w, "unimplemented", got.Code, m.MethodName)
	}
	s.post("/log.v1.Topics/Produce", `{"topic":"json","expectedOfset":0}`, asJSON).expect(400, "expectedOfset")
	s.post("/log.v1.Topics/Consume", "\xff", "Content-Type: application/proto").expect(400, "malformed")
	s.post("/log.v1.Topics/Produce", "{}").expect(415, "application/json")
	s.get("/log.v1.Topics/Produce").expect(405)
	s.post("/log.v1.Topics/Publish", "{}", asJSON).expect(501, "ProduceBatch")
	s.post("/node.v1.Node/Stats", "{}", asJSON).expect(404)
}
