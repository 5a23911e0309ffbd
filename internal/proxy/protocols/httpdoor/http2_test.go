package httpdoor_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// withBothProtocols returns s with a client that offers h2 and http/1.1, and keeps its connection.
func (w fixture) withBothProtocols(s proxyClient) proxyClient {
	transport := &http.Transport{TLSClientConfig: w.tls(tlsconf.RoleClient), ForceAttemptHTTP2: true, HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}}
	s = s.withTransport("https://"+s.Addr(), transport)
	transport.DisableKeepAlives = false
	return s
}

func testGRPCForClientsThatOfferBothProtocols(w fixture) {
	s, ctx := w.withBothProtocols(w.start(enableTLS)), w.Context()
	produces := connect.NewClient[logv1.TopicProduceRequest, logv1.ProduceResponse](s.client, s.url+logv1.Topics_ProduceStream_FullMethodName, connect.WithGRPC()).CallBidiStream(ctx)
	for i := range uint64(2) {
		require.NoError(w, produces.Send(&logv1.TopicProduceRequest{Topic: "both", Record: &logv1.Record{Value: make([]byte, 300_000)}}))
		resp, err := produces.Receive()
		require.NoError(w, err)
		require.Equal(w, i, resp.GetOffset())
	}
	require.NoError(w, errors.Join(produces.CloseRequest(), produces.CloseResponse()))

	records, err := connect.NewClient[logv1.TopicConsumeRequest, logv1.ConsumeResponse](s.client, s.url+logv1.Topics_ConsumeStream_FullMethodName, connect.WithGRPC()).
		CallServerStream(ctx, connect.NewRequest(&logv1.TopicConsumeRequest{Topic: "both"}))
	require.NoError(w, err)
	require.True(w, records.Receive(), records.Err())
	_, err = connect.NewClient[healthv1.HealthCheckRequest, healthv1.HealthCheckResponse](s.client, s.url+healthv1.Health_Check_FullMethodName, connect.WithGRPC()).
		CallUnary(ctx, connect.NewRequest(new(healthv1.HealthCheckRequest)))
	require.NoError(w, err)
	reflects := connect.NewClient[reflectionv1.ServerReflectionRequest, reflectionv1.ServerReflectionResponse](
		s.client, s.url+reflectionv1.ServerReflection_ServerReflectionInfo_FullMethodName, connect.WithGRPC()).CallClientStream(ctx)
	require.NoError(w, reflects.Send(&reflectionv1.ServerReflectionRequest{MessageRequest: new(reflectionv1.ServerReflectionRequest_ListServices)}))
	_, err = reflects.CloseAndReceive()
	require.NoError(w, err)
}

func testRoutesOverHTTP2(w fixture) {
	const records = "/v1/topics/h2/records"
	s := w.withBothProtocols(w.start(enableTLS, func(c *config.Proxy) { c.Limits.MaxUnread = 0 }))
	s.post(records, strings.Repeat("a", 300_000)).expect(200)
	live := s.tail(records)
	live.next("id: 0@")
	unread, err := s.send("GET", records, "")
	require.NoError(w, err)
	s.awaitAdminLine("/metrics", "logproxy_unread_streams_ended_total 1")
	s.awaitAdminLine("/metrics", "logproxy_unread_streams 0")
	_, err = io.Copy(io.Discard, unread.rest)
	require.Error(w, err)
	s.post("/log.v1.Topics/Produce", `{"topic":"h2"}`, asJSON).expect(200)
	live.next("id: 1@")
	s.awaitAdminLine("/metrics", "logproxy_connections 1")
	require.NoError(w, s.Drain(w.Context()))
	live.next("event: failure .*DRAINING")
}

func testSlowHTTP2Ends(w fixture) {
	const records = "/v1/topics/h2slow/records"
	defaultTimeout := w.start()
	defaultTimeout.post(records, strings.Repeat("a", 300_000)).expect(200)
	shortTimeout := w.start(enableTLS, func(c *config.Proxy) { c.Limits.HandshakeTimeout = 250 * time.Millisecond })
	// A machine that stalls makes an attempt fail, so each part is repeated.
	testutil.Eventually(w, bound, func() error {
		conn, err := tls.Dial("tcp", shortTimeout.Addr(), w.tls(tlsconf.RoleClient, "h2", "http/1.1"))
		if err != nil {
			return err
		}
		defer conn.Close()
		fmt.Fprint(conn, http2.ClientPreface)
		frames := http2.NewFramer(conn, conn)
		err = errors.Join(conn.SetDeadline(time.Now().Add(bound)), frames.WriteSettings(), frames.WritePing(false, [8]byte{}))
		for _, want := range []http2.FrameType{http2.FrameSettings, http2.FramePing, http2.FrameGoAway} {
			if f, failed := frames.ReadFrame(); failed != nil || f.Header().Type != want {
				return errors.Join(failed, fmt.Errorf("an unused connection got %v, not %v", f, want))
			}
		}
		return err
	})
	testutil.Eventually(w, bound, func() error {
		s := w.withBothProtocols(shortTimeout)
		busy, err := s.send("GET", records+"?n=1&from=0", "", asEvents)
		if err != nil {
			return err
		}
		defer busy.close()
		const request = `{"topic":"h2slow","cursor":"c","exclusive":true}`
		owner, err := w.withBothProtocols(shortTimeout).send("POST", "/log.v1.Topics/ConsumeStream",
			fmt.Sprintf("\x00\x00\x00\x00%c%s", len(request), request), "Content-Type: application/connect+json")
		if err != nil {
			return err
		}
		defer owner.close()
		// Neither client reads. Only the owner of the exclusive cursor is cut off.
		s.awaitAdminLine("/metrics", `logproxy_connections_refused_total{limit="stalled"} [1-9].*`)
		_, err = io.Copy(io.Discard, busy.rest)
		return err
	})
}
