package httpdoor_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// The tests here use one connection as a load balancer does: an HTTP request comes first, and gRPC follows.

type produceStream = *connect.BidiStreamForClient[logv1.TopicProduceRequest, logv1.ProduceResponse]

func (s proxyClient) produceStream(ctx context.Context, protocol connect.ClientOption) produceStream {
	return connect.NewClient[logv1.TopicProduceRequest, logv1.ProduceResponse](s.client, s.url+logv1.Topics_ProduceStream_FullMethodName, protocol).CallBidiStream(ctx)
}

// produceOn sends a record, and returns its offset.
func produceOn(stream produceStream, topic string, size int) (uint64, error) {
	if err := stream.Send(&logv1.TopicProduceRequest{Topic: topic, Record: &logv1.Record{Value: make([]byte, size)}}); err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	resp, err := stream.Receive()
	return resp.GetOffset(), err
}

// balancerTransport is a transport that sets the Host of each request to the name of a load balancer.
type balancerTransport struct{ http.RoundTripper }

func (r balancerTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	req.Host = "balancer.example"
	return r.RoundTripper.RoundTrip(req)
}

func testGRPCAfterHTTP(w fixture) {
	s, ctx := w.withBothProtocols(w.start(enableTLS, func(c *config.Proxy) { c.Listener.RequireHeader = "Logd-Client" })), testutil.Context(w, bound)
	s.get("/").expect(200)
	s.client = &http.Client{Transport: balancerTransport{s.client.Transport}}

	ended, open := s.produceStream(ctx, connect.WithGRPC()), s.produceStream(ctx, connect.WithGRPC())
	for i, stream := range []produceStream{ended, open, ended} {
		offset, err := produceOn(stream, "mixed", 300_000)
		require.NoError(w, err)
		require.EqualValues(w, i, offset)
	}
	require.NoError(w, ended.CloseRequest())
	_, err := ended.Receive()
	require.ErrorIs(w, err, io.EOF)
	require.NotEmpty(w, ended.ResponseTrailer().Get("logd-position"))
	require.NoError(w, ended.CloseResponse())

	for topic, size := range map[string]int{"no name": 1, "mixed": 1_500_000} {
		refused := s.produceStream(ctx, connect.WithGRPC())
		_, err = produceOn(refused, topic, size)
		require.Equal(w, connect.CodeInvalidArgument, connect.CodeOf(err), err)
		require.NoError(w, errors.Join(refused.CloseRequest(), refused.CloseResponse()))
	}

	reflects := connect.NewClient[reflectionv1.ServerReflectionRequest, reflectionv1.ServerReflectionResponse](
		s.client, s.url+reflectionv1.ServerReflection_ServerReflectionInfo_FullMethodName, connect.WithGRPC()).CallClientStream(ctx)
	require.NoError(w, reflects.Send(&reflectionv1.ServerReflectionRequest{MessageRequest: new(reflectionv1.ServerReflectionRequest_ListServices)}))
	services, err := reflects.CloseAndReceive()
	require.NoError(w, err)
	require.Contains(w, services.Msg.String(), `"log.v1.Topics"`)
	s.awaitAdminLine("/metrics", "logproxy_connections 1")

	// The guards exempt only requests that gRPC's server would take.
	s.post("/v1/topics/mixed/records", "x", "Content-Type: application/grpc", "Logd-Client: 1").expect(403, "hosts")
	s.post("/log.v1.Topics/Produce", `{"topic":"mixed"}`, asJSON, "Logd-Client: 1").expect(403, "hosts")

	require.NoError(w, s.Drain(ctx))
	_, err = open.Receive()
	require.Equal(w, connect.CodeUnavailable, connect.CodeOf(err))
	require.ErrorContains(w, err, "shutting down")
	require.NoError(w, errors.Join(open.CloseRequest(), open.CloseResponse()))
}

func testClientStreamsOutlastRequests(w fixture) {
	shortTimeout, ctx := w.start(enableTLS, func(c *config.Proxy) { c.Limits.HandshakeTimeout = 250 * time.Millisecond }), testutil.Context(w, bound)
	// Retry, because an attempt fails if the machine stalls.
	testutil.Eventually(w, bound/2, func() error {
		s := w.withBothProtocols(shortTimeout)
		if _, err := s.send("GET", "/", ""); err != nil {
			return err
		}
		stream := s.produceStream(ctx, connect.WithGRPC())
		defer func() { _ = errors.Join(stream.CloseRequest(), stream.CloseResponse()) }()
		if _, err := produceOn(stream, "lasting", 1); err != nil {
			return err
		}
		for range 2 { // two requests time out in turn, so the stream stays open for twice the request timeout
			stalledBody, bodyWriter := io.Pipe()
			resp, err := s.client.Post(s.url+"/v1/topics/lasting/records", "", stalledBody)
			if err != nil {
				return err
			}
			require.NoError(w, errors.Join(bodyWriter.Close(), resp.Body.Close()))
			require.Equal(w, http.StatusRequestTimeout, resp.StatusCode)
		}
		_, err := produceOn(stream, "lasting", 1)
		return err
	})
}
