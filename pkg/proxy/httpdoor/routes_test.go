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

func valuesComeBack(w world) {
	const at = "/v1/topics/values/records"
	s := site{t: w.T}.at("http://"+w.cluster.Proxy(), new(http.Transport)) // the proxy of logd dev
	value := "\ufeffa=b&c\r\n\x00\xff<script>"
	for range 2 {
		s.post(at, value, "Content-Type: text/html", "Idempotency-Key: 1", "Logd-Key: %C3%A9%0D%0ASet-Cookie: a", "Logd-Header-By: a", "Logd-Header-By: b").
			has(200, `{"topic":"values","offset":0}`)
	}
	got := s.get(at+"/0?linearizable=true", "Accept: text/html").has(200)
	require.Equal(w, value, got.body)
	for name, want := range map[string]string{
		"Content-Type": "application/octet-stream", "X-Content-Type-Options": "nosniff", "Logd-Offset": "0",
		"Logd-Key": "%C3%A9%0D%0ASet-Cookie: a", "Set-Cookie": "", "Logd-Header-By": "a,b",
	} {
		require.Equal(w, want, strings.Join(got.header[name], ","), name)
	}
	require.Contains(w, got.header.Get("Content-Security-Policy"), "sandbox")
	list := s.get(at, "Logd-Position: "+got.header.Get("Logd-Position")).has(200, `"headers":{"by":["a","b"]},"value":{"base64":`)
	s.post("/v1/topics/copy/records", list.body, asLines).has(200)
	require.Equal(w, list.body, s.get("/v1/topics/copy/records").body)

	s.post(at, "").has(200)
	require.Empty(w, s.get(at+"/1").has(200).body)
	long := strings.Repeat("k", 9000)
	s.post(at, `{"value":"v","key":"`+long+`","headers":{"h":"`+long+`"}}`, asLines).has(200)
	require.Equal(w, []string{"key", "headers"}, s.get(at+"/2").has(200, "v").header["Logd-Omitted"])
}

func linesAreAppended(w world) {
	const at = "/v1/topics/lines/records"
	s, text := w.start(), linesOf("aé")
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	require.NoError(w, err)
	for _, same := range []string{text, strings.TrimSpace(text), "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n\r\n"), strings.ReplaceAll(text, "\n", "\r"), wide} {
		s.post(at, same, asLines+"; charset=utf-8", "Idempotency-Key: 1").has(200, `"offset":0,"count":2,"last_offset":1`)
	}
	for line, why := range map[string]string{
		`{"value":"a"}{"value":"b"}`: "--data-binary", `{"valu":"a"}`: "unknown field", `{"key":"a"}`: "missing", `{"value":null}`: "missing",
		`{"value":{"id":1}}`: "neither", `{"value":{"base64":"!"}}`: "neither", "{\"value\":\"\xe9\"}": "UTF-8", `{"value":"\ud83d"}`: "surrogate",
		`[1]`: "an object", `{`: "incomplete", `{"value":"a","time":"9999-01-01T00:00:00Z"}`: "9999",
	} {
		s.post(at, text+line, asLines).has(400, "line 3: ", why)
	}
	s.post(at, "\n", asLines).has(400, "no line")
	s.post(at, text, asLines, "Logd-Key: k").has(400, "their own keys")
	s.post(at+"?expected_offset=1", text, asLines).has(409, "CONFLICT", `"count":0`)
	s.post(at, strings.Repeat(`{"value":"`+strings.Repeat("x", 530_000)+"\"}\n", 2), asLines).has(413, "atomic")
	s.post(at, `{"value":"`+strings.Repeat("x", 1<<20-100)+`"}`, asLines).has(413)
	require.Equal(w, "aé", s.get(at).values())
}

func manyLinesAreRepeatable(w world) {
	const at, key = "/v1/topics/many/records", "Idempotency-Key: 1"
	s, letters := w.start(), strings.Repeat("abcde", 500)
	s.post(at, linesOf(letters)+"?", asLines).has(400, "line 2501")
	s.post(at+"?expected_offset=0", linesOf(letters[:1000]), asLines, key).has(200) // the lines that a proxy appended before it died
	slow := w.start(func(c *config.Proxy) { c.Limits.RequestRate = 2 })             // its third batch has to wait
	for _, through := range []site{slow, s} {
		through.post(at+"?expected_offset=0", linesOf(letters), asLines, key).has(200, `"offset":0,"count":2500,"last_offset":2499`)
	}
	s.post(at, linesOf(letters[:2499]+"x"), asLines, key).has(422, `"count":2000`)
	require.Equal(w, letters, s.get(at+"?n=9999").values())
	require.Equal(w, letters[:100], s.get(at).values())
}

func listsSelect(w world) {
	const topic, at = "/v1/topics/list", "/v1/topics/list/records"
	s := w.start()
	s.do("PUT", topic, `{"retain_seconds":1}`).has(400)
	s.do("PUT", topic, "").has(201, `"name":"list"`)
	s.do("PUT", topic, "").has(409, "TOPIC_EXISTS")
	require.Empty(w, s.get(at).values())
	s.post(at, linesOf("abcde"), asLines).has(200)
	for query, want := range map[string]string{
		"": "abcde", "from=earliest&n=2": "ab", "from=latest": "", "from=3": "de", "from=5": "", "from=-1": "e", "from=-9": "abcde",
		"from=1h": "abcde", "from=1000-01-01": "abcde", "from=9000-01-01T00:00:00Z": "",
	} {
		require.Equal(w, want, s.get(at+"?"+query).values(), query)
	}
	require.Equal(w, "3", s.do("HEAD", at+"?from=1&n=2", "").has(200).header.Get("Logd-Next"))
	s.get(topic).has(200, `"lowest_offset":0,"next_offset":5`)
	s.get("/v1/topics?prefix=list").has(200, `{"topics":[{"name":"list"`, `"more":false`)
	s.shows("/metrics", `logproxy_requests_total{code="OK",method="ConsumeStream",upstream="node1.*"} 7`)
}

func theBookWorks(w world) {
	s := w.start(func(c *config.Proxy) { c.Listener.Topic = "book" })
	s.post("/", `{"record":{"value":"aGk="}}`).has(200, `{"offset":0}`)
	s.do("GET", "/", `{"offset":0}`).has(200, `{"record":{"value":"aGk=","offset":0}}`)
	s.do("GET", "/", `{"offset":1}`).has(404, "OFFSET_OUT_OF_RANGE")
	s.post("/", "hello").has(400, "/v1/topics/")
	s.post("/", "").has(400, "missing")
	require.Equal(w, "hi", s.get("/v1/topics/book/records").values())
}

func errorsSayWhy(w world) {
	const at = "/v1/topics/errors/records"
	s := w.start()
	s.get(at).has(404, "TOPIC_NOT_FOUND")
	s.post(at, "a", "Idempotency-Key: 1").has(200)
	s.post(at, "b", "Idempotency-Key: 1").has(422, "REQUEST_ID_REUSED")
	s.post(at+"?expected_offset=0", "b").has(409, "CONFLICT", `"next":"1"`)
	for _, query := range []string{"expected_ofset=0", "expected_offset=", "expected_offset=1&expected_offset=0", "expected_offset=0;", "%ff=1"} {
		s.post(at+"?"+query, "b").has(400, "INVALID")
	}
	for _, header := range []string{"Logd-Key: 100%", "Logd-Header-A: %", "Logd-Header-%ff: a", "Idempotency-Key: "} {
		s.post(at, "b", header).has(400, "INVALID")
	}
	s.post(at, "b", "Content-Encoding: gzip").has(415)
	s.post(at, strings.Repeat("b", 1<<20-100)).has(413)
	s.post(at, strings.Repeat("b", 2<<20)).has(413)
	for path, status := range map[string]int{"/1": 416, "?from=2": 416, "/x": 400, "?from=x": 400, "?n=0": 400, "?topic_id=9999": 404, "/0?linearizable=x": 400} {
		s.get(at + path).has(status)
	}
	s.get("/v1/topics/%ff/records").has(400, "topic")
	s.get("/v1/topic").has(404, "POST /v1/topics/{topic}/records")
	require.Equal(w, "GET, HEAD, POST", s.do("DELETE", at, "").has(405).header.Get("Allow"))
	s.get("/").has(200, "/openapi.json")
	s.get("/", "Accept: text/html").has(200, "<title>", "Read one value")
	require.Equal(w, "a", s.get(at).values())
}

func tailsResume(w world) {
	const at = "/v1/topics/tail/records"
	s := w.start()
	s.post(at, "a").has(200)
	live := s.tail(at)
	start := live.next(`id: 0@\d+\.\w{8} $`)
	s.post(at, "b\n\ndata: x").has(200)
	id := live.next(`id: 1@\d+\.\w{8} data: {"offset":1,.*"value":"b\\n\\ndata: x"} $`)
	s.post(at, "c").has(200)
	for id, want := range map[string]string{start: `"offset":1`, id: `"offset":2`, "1": `"offset":2`, "-1": `"offset":0`} {
		s.get(at+"?from=latest&n=1", asEvents, "Last-Event-ID: "+id).has(200, want)
	}
	s.get(at+"?n=1", asEvents, "Last-Event-ID: "+id[:len(id)-8]+"restored").has(200, "event: reset", `"offset":0`)
	s.get(at+"?from=2020-01-01T06:00:00+01:00").has(200, `"offset":0`)
	s.post("/"+at, "d").has(404)
	s.get(at, asEvents, "Last-Event-ID: x").has(400)
	require.Contains(w, s.get(at, asEvents, "Last-Event-ID: 9").body, "OFFSET_OUT_OF_RANGE")
	live.close()
	s.shows("/metrics", "logproxy_calls 0")
}

func tailsOutliveTheirTopic(w world) {
	const at = "/v1/topics/twice/records"
	s := w.start()
	live := s.tail(at)
	live.next("id: -1 $")
	s.post(at, "a").has(200)
	_, topicID, _ := strings.Cut(live.next(`id: -1@\d+\.\w{8} $`), "@")
	topicID, _, _ = strings.Cut(topicID, ".")
	old := live.next(`id: 0@.*"a"`)
	pinned := s.tail(at + "?topic_id=" + topicID)
	pinned.next("id: ")

	_, err := w.topics(w.cluster.Nodes()[0].Addr(), w.tls(tlsconf.RoleAdmin)).DeleteTopic(w.Context(), &logv1.DeleteTopicRequest{Topic: "twice"})
	require.NoError(w, err)
	pinned.next("event: failure .*TOPIC_NOT_FOUND")
	s.do("PUT", "/v1/topics/twice", "").has(201)
	s.post(at, linesOf("bc"), asLines).has(200)
	for _, tail := range []answer{live, s.tail(at, "Last-Event-ID: "+old)} {
		tail.next("event: reset id: -1 data: .*TOPIC_NOT_FOUND")
		tail.next(`id: -1@\d+\.\w{8} $`)
		tail.next(`id: 0@.*"b"`)
	}
}

func withoutANode(w world) {
	const at = "/v1/topics/none/records"
	silent := testutil.Listen(w)
	w.Cleanup(func() { _ = silent.Close() })
	lost := func(c *config.Proxy) { c.Discovery[0].Nodes = []string{silent.Addr().String()} }
	s := w.run(proxy.Deps{}, lost, func(c *config.Proxy) { c.Produce.HoldTimeout = 50 * time.Millisecond })
	require.Equal(w, "1", s.post(at, "a").has(503, "NOT_SENT").header.Get("Retry-After"))
	s.get(at).has(503, "NOT_READ")
	for _, s := range []site{s, w.run(proxy.Deps{}, lost)} {
		waiting := s.tail(at)
		require.NoError(w, s.Drain(w.Context()))
		waiting.next("event: failure .*DRAINING")
	}
}

func connectClientsWork(w world) {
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
	s.post("/log.v1.Topics/Produce", `{"topic":"json","expectedOfset":0}`, asJSON).has(400, "expectedOfset")
	s.post("/log.v1.Topics/Consume", "\xff", "Content-Type: application/proto").has(400, "malformed")
	s.post("/log.v1.Topics/Produce", "{}").has(415, "application/json")
	s.get("/log.v1.Topics/Produce").has(405)
	s.post("/log.v1.Topics/Publish", "{}", asJSON).has(501, "ProduceBatch")
	s.post("/node.v1.Node/Stats", "{}", asJSON).has(404)
}
