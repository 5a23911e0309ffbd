package httpdoor_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/proxy"
)

func testForeignHostsAndOriginsAreRefused(w fixture) {
	const records, allowedOrigin = "/v1/topics/guarded/records", "https://app.example"
	s := w.start(func(c *config.Proxy) {
		c.Listener.Hosts, c.Listener.Origins = []string{"Logd.example"}, []string{allowedOrigin}
	})
	for _, header := range []string{"Host: localhost:1", "Host: [::1]:1", "Host: logd.EXAMPLE.", "Origin: " + s.url, "Sec-Fetch-Site: same-origin"} {
		require.Empty(w, s.post(records, "a", header).expect(200).header.Get("Access-Control-Allow-Origin"))
	}
	for _, header := range []string{
		"Host: rebound.example", "Host: localhost.example", "Host: 127.0.0.1.example",
		"Origin: https://other.example", "Origin: null", "Origin: " + allowedOrigin + ".example", "Sec-Fetch-Site: same-site", "Sec-Fetch-Site: cross-site",
	} {
		for _, got := range []response{
			s.post(records, "x", header), s.get(records, header), s.get(records, header, asEvents), s.do("OPTIONS", records, "", header),
			s.do("GET", "/", "{}", header), s.post("/log.v1.Topics/Produce", `{"topic":"guarded"}`, asJSON, header),
		} {
			require.Empty(w, got.expect(403, "listener {").header.Get("Access-Control-Allow-Origin"))
		}
	}
	s.awaitAdminLine("/metrics", `logproxy_http_refused_total{reason="host"} 18`)
	s.get("/", "Sec-Fetch-Site: cross-site").expect(200)
	preflight := s.do("OPTIONS", records, "", "Origin: "+allowedOrigin, "Access-Control-Request-Headers: logd-key").expect(204)
	require.Equal(w, "logd-key", preflight.header.Get("Access-Control-Allow-Headers"))
	require.Equal(w, allowedOrigin, s.post(records, "b", "Origin: "+allowedOrigin, "Sec-Fetch-Site: cross-site").expect(200).header.Get("Access-Control-Allow-Origin"))
	s.post(records, "x", "Authorization: Bearer secret").expect(401, "no token_file")

	s = w.start(func(c *config.Proxy) { c.Listener.RequireHeader = "Logd-Client" })
	s.get(records).expect(403, "Logd-Client")
	s.post(records, "x").expect(403)
	require.Equal(w, "aaaaab", s.get(records, "Logd-Client: 1").values())
}

func testSlowAndHugeRequestsEnd(w fixture) {
	const records = "/v1/topics/slow/records"
	const head = "POST " + records + " HTTP/1.1\r\nHost: localhost\r\n"
	s, shortTimeout := w.start(), w.start(func(c *config.Proxy) { c.Limits.HandshakeTimeout = 100 * time.Millisecond })
	var live response
	testutil.Eventually(w, bound, func() (err error) { live, err = shortTimeout.send("GET", records, "", asEvents); return err })
	live.next("id: -1 ")
	for _, conn := range []net.Conn{shortTimeout.sendRaw("P"), shortTimeout.sendRaw(head), shortTimeout.sendRaw(head + "Content-Length: 2\r\n\r\nx"), shortTimeout.sendRaw("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")} {
		_, err := io.Copy(io.Discard, conn)
		require.NotErrorIs(w, err, os.ErrDeadlineExceeded)
	}
	for request, want := range map[string]string{
		"Large: " + strings.Repeat("x", 30<<10) + "\r\n\r\n":                                            " 431 ",
		"Content-Length: 99999999999\r\n\r\n":                                                           " 413 ",
		"Transfer-Encoding: chunked\r\n\r\n100001\r\n" + strings.Repeat("x", 1<<20+1) + "\r\n0\r\n\r\n": " 413 ",
	} {
		line, _ := bufio.NewReader(s.sendRaw(head + request)).ReadString('\n')
		require.Contains(w, line, want)
	}
	truncated := s.sendRaw(head + "Content-Length: 2\r\n\r\nx")
	require.NoError(w, truncated.(*net.TCPConn).CloseWrite())
	require.Contains(w, readAll(w.T, truncated), " 400 ")

	s.post(records, "a").expect(200, `"offset":0`)
	live.next("id: -1@")
	live.next(`id: 0@.*"a"`) // a tail stays open beyond the timeout for requests
}

func testLimits(w fixture) {
	const records = "/v1/topics/limits/records"
	w.start().post(records, "a").expect(200)
	for gauge, limit := range map[string]func(*config.Proxy){
		"logproxy_calls":       func(c *config.Proxy) { c.Limits.MaxCalls = 1 },
		"logproxy_connections": func(c *config.Proxy) { c.Limits.MaxConnections = 1 },
	} {
		s := w.start(limit)
		only := s.tail(records + "?from=0")
		only.next("id: -1@")
		only.next("id: 0@")
		require.Equal(w, "1", s.post(records, "x").expect(429, "OVERLOADED").header.Get("Retry-After"))
		s.post("/log.v1.Topics/ListTopics", "{}", asJSON).expect(429)
		s.tail(records).next("event: failure .*OVERLOADED")
		s.awaitAdminLine("/metrics", gauge+`_refused_total{limit="all"} 3`)
		only.close()
		s.awaitAdminLine("/metrics", gauge+" 0")
		require.Equal(w, "a", s.get(records).values())
	}
	s := w.start()
	_, err := s.Reload(func() (config.Proxy, error) { s.conf.Limits.RequestRate = 1; return s.conf, nil })
	require.NoError(w, err)
	got := s.get(records + "/0")
	for i := 0; got.status == 200 && i < 100; i++ {
		got = s.get(records + "/0")
	}
	got.expect(429, `"limit":"request_rate"`)
}

func testUnreadTailsEnd(w fixture) {
	const records = "/v1/topics/unread/records"
	s := w.start(func(c *config.Proxy) { c.Limits.MaxUnread = 1 })
	for range 3 { // each value is six times as large in JSON, so a list fills the connection's buffers
		s.post(records, string(make([]byte, 900_000))).expect(200)
	}
	var lists []response
	for range 2 {
		list, err := s.send("GET", records, "")
		require.NoError(w, err)
		lists = append(lists, list)
	}
	s.awaitAdminLine("/metrics", "logproxy_unread_streams_ended_total 1")
	s.awaitAdminLine("/metrics", "logproxy_connections 1")
	_, first := io.Copy(io.Discard, lists[0].rest)
	_, second := io.Copy(io.Discard, lists[1].rest)
	require.NotEqual(w, first == nil, second == nil, "one list is whole, and the other ends with an error")
}

// Many tails share one request rate. If a tail asked for the offsets again after each refusal of its stream, it would
// use up the rate that the other tails need.
func testTailsShareARate(w fixture) {
	const records, tails = "/v1/topics/crowd/records", 20
	w.start().post(records, "a").expect(200)
	s := w.start(func(c *config.Proxy) { c.Limits.RequestRate = 10 })
	var group errgroup.Group
	for range tails {
		group.Go(func() error {
			tail, err := s.send("GET", records+"?from=0&n=1", "", asEvents)
			if err == nil {
				_, err = io.Copy(io.Discard, tail.rest)
			}
			return err
		})
	}
	require.NoError(w, group.Wait())
	for _, method := range []string{"GetOffsets", "ConsumeStream"} {
		s.awaitAdminLine("/metrics", fmt.Sprintf(`logproxy_requests_total{code="OK",method="[^"]*%s",.*} %d`, method, tails))
	}
}

func testCallsAreTraced(w fixture) {
	const id = "sixteen letters."
	exported := new(testutil.Log)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(exported, r.Body) }))
	defer collector.Close()
	tracing, err := telemetry.OpenTracing(telemetry.TraceOptions{Program: "logproxy", Collector: telemetry.Collector{URL: collector.URL, HTTP: true}})
	require.NoError(w, err)
	s := w.run(proxy.Deps{Tracing: tracing})
	s.post("/v1/topics/traced/records", "a", fmt.Sprintf("Traceparent: 00-%x-0102030405060708-01", id)).expect(200)
	require.NoError(w, s.Close())
	require.Contains(w, exported.String(), id)
	require.Contains(w, exported.String(), "log.v1.Topics/Produce")
}

func testDrain(w fixture) {
	const records = "/v1/topics/drain/records"
	s := w.start(func(c *config.Proxy) { c.Limits.HandshakeTimeout = time.Hour })
	s.post(records, "a").expect(200)
	s.sendRaw("") // an unused connection, such as a browser opens in advance
	live := s.tail(records)
	live.next("id: 0@")
	body := linesOf(strings.Repeat("b", 1001))
	upload := s.sendRaw(fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\n%s\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n", records, asLines, len(body)))
	_, err := upload.Read(make([]byte, 1))
	require.NoError(w, err)

	drained, ctx := make(chan error, 1), testutil.Context(w, bound)
	go func() { drained <- s.Drain(ctx) }()
	live.next("event: failure .*DRAINING")
	fmt.Fprint(upload, body)
	require.Regexp(w, `(?s) 503 .*DRAINING.*"count":1000`, readAll(w.T, upload))
	require.NoError(w, <-drained)
}

func testProtocolsShareThePort(w fixture) {
	s := w.start()
	require.Contains(w, readAll(w.T, s.sendRaw("GET / HTTP/1.0\n\n")), "200 OK")

	h2 := &http.Transport{Protocols: new(http.Protocols)}
	h2.Protocols.SetUnencryptedHTTP2(true)
	require.Contains(w, s.withTransport(s.url, h2).get("/v1/topics").expect(415).header.Get("Grpc-Message"), "gRPC")

	_, err := w.start(func(c *config.Proxy) { c.Listener.HTTP = false }).send("GET", "/", "")
	require.Error(w, err)

	socket := filepath.Join(testutil.SocketDir(w), "s")
	w.start(func(c *config.Proxy) { c.Listener.Address = socket }).
		withTransport("http://any.example", &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }}).
		post("/v1/topics/unix/records", "a").expect(200)
}
