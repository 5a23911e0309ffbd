package interop_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/e2e/interop"
	"github.com/logd-io/logd/test/harness"
)

func TestSystemGRPCClients(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	for _, language := range interop.Languages() {
		for _, front := range []string{"direct", "nginx", "haproxy"} {
			t.Run(string(language)+"/"+front, func(t *testing.T) {
				t.Parallel()
				proxy := startProxy(t)
				addr := proxy.Addr
				if front != "direct" {
					addr = startFront(t, front, documented(t, front), proxy.Addr)
				}
				conn := interop.Dial(t, language, addr)
				for name, test := range map[string]func(scenario){
					"unary": testUnary, "streams": testStreams, "errors": testErrors, "long-errors": testLongErrors, "deadline": testDeadline,
					"cancellation": testCancellation, "compression": testCompression, "large": testLarge, "oversized": testOversized, "metadata": testMetadata,
				} {
					t.Run(name, func(t *testing.T) {
						s := scenario{t, logv1.NewTopicsClient(conn), testutil.Context(t, bound), conn, proxy, name, language == interop.Python && front == "haproxy"}
						_, err := s.Produce(s.ctx, s.request([]byte("first")))
						require.NoError(t, err)
						test(s)
					})
				}
			})
		}
	}
}

// scenario is a client with a topic that has one record. All scenarios of a client share its connection.
type scenario struct {
	*testing.T
	logv1.TopicsClient
	ctx   context.Context
	conn  *interop.Conn
	proxy *harness.Proxy
	topic string

	canMaskErrors bool // see isMasked
}

func (s scenario) request(value []byte) *logv1.TopicProduceRequest {
	return &logv1.TopicProduceRequest{Topic: s.topic, Record: &logv1.Record{Value: value}}
}

func (s scenario) requireCode(want codes.Code, err error) {
	s.Helper()
	require.Equal(s, want, status.Code(err), "%.300v", err)
}

// isMasked returns whether err hides the status of a call that ended while its client was still sending. haproxy 2.6
// follows such a status with a reset, and grpcio then drops what it has not delivered (haproxy/haproxy#1219).
func (s scenario) isMasked(err error) bool {
	return s.canMaskErrors && status.Code(err) == codes.Canceled
}

// requireEarly checks the error of a call that can end before its request does.
func (s scenario) requireEarly(want codes.Code, text string, err error) {
	s.Helper()
	if !s.isMasked(err) {
		s.requireCode(want, err)
		require.ErrorContains(s, err, text)
	}
}

// failStream sends a bad request between good ones, and returns the stream's error. Exactly the records before the bad
// one must get a response and be appended.
func (s scenario) failStream(bad *logv1.TopicProduceRequest) (failure error) {
	const before = 200
	acks, err := s.ProduceStream(s.ctx)
	require.NoError(s, err)
	for range before {
		require.NoError(s, acks.Send(s.request(nil)))
	}
	require.NoError(s, acks.Send(bad))
	require.NoError(s, acks.Send(s.request(nil)))
	responses := 0
	for _, failure = acks.Recv(); failure == nil; _, failure = acks.Recv() {
		responses++
	}
	if !s.isMasked(failure) {
		require.Equal(s, before, responses, failure)
	}
	ack, err := s.Produce(s.ctx, s.request(nil))
	require.NoError(s, err)
	require.EqualValues(s, 1+before, ack.GetOffset())
	return failure
}

// roundTrip produces a value and reads it back.
func (s scenario) roundTrip(value []byte, opts ...grpc.CallOption) error {
	ack, err := s.Produce(s.ctx, s.request(value), opts...)
	if err != nil {
		return err
	}
	got, err := s.Consume(s.ctx, &logv1.TopicConsumeRequest{Topic: s.topic, Offset: ack.GetOffset()}, opts...)
	if err == nil && !bytes.Equal(value, got.GetRecord().GetValue()) {
		return fmt.Errorf("offset %d has another value", ack.GetOffset())
	}
	return err
}

// follow returns a stream that has delivered the first record, and a function that cancels it.
func (s scenario) follow(opts ...grpc.CallOption) (_ logv1.Topics_ConsumeStreamClient, stop func()) {
	ctx, cancel := context.WithCancel(s.Context()) // without a deadline, only the cancellation can end it
	context.AfterFunc(s.ctx, cancel)
	records, err := s.ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: s.topic}, opts...)
	require.NoError(s, err)
	_, err = records.Recv()
	require.NoError(s, err)
	return records, func() {
		cancel()
		_, err := records.Recv()
		s.requireCode(codes.Canceled, err)
	}
}

// streamRoundTrip produces rounds of values on one stream, and reads each round on another before it sends the next.
func (s scenario) streamRoundTrip(rounds, count int, value []byte, opts ...grpc.CallOption) {
	records, stop := s.follow(opts...)
	acks, err := s.ProduceStream(s.ctx, opts...)
	require.NoError(s, err)
	for round := range rounds {
		for range count {
			require.NoError(s, acks.Send(s.request(value)))
		}
		for i := range count {
			ack, err := acks.Recv()
			require.NoError(s, err)
			require.EqualValues(s, 1+round*count+i, ack.GetOffset())
			got, err := records.Recv()
			require.NoError(s, err)
			require.Equal(s, ack.GetOffset(), got.GetRecord().GetOffset())
			require.True(s, bytes.Equal(value, got.GetRecord().GetValue()))
		}
	}
	require.NoError(s, acks.CloseSend())
	_, err = acks.Recv()
	require.ErrorIs(s, err, io.EOF)
	require.NotEmpty(s, acks.Trailer()["logd-position"])
	stop()
}

func (s scenario) awaitOpenCalls(want float64) {
	testutil.Eventually(s, bound, func() error {
		if open := testutil.Scrape(s.ctx, s, s.proxy.Admin)["logproxy_calls"]; open != want {
			return fmt.Errorf("the proxy has %v open calls, not %v", open, want)
		}
		return nil
	})
}

func random(size int) []byte {
	b := make([]byte, size)
	rand.Read(b)
	return b
}

func testUnary(s scenario) {
	var calls errgroup.Group
	for size := range 150 { // more than nginx and haproxy let a connection have at once
		calls.Go(func() error { return s.roundTrip(random(size)) })
	}
	require.NoError(s, calls.Wait())
}

func testStreams(s scenario) { s.streamRoundTrip(3, 200, random(1000)) }

func testErrors(s scenario) {
	req := s.request(nil)
	req.ExpectedOffset = new(uint64(7))
	_, err := s.Produce(s.ctx, req)
	s.requireCode(codes.FailedPrecondition, err)
	info, _ := apierr.From(err)
	require.Equal(s, apierr.ReasonConflict, info.Reason)
	require.Equal(s, "1", info.Metadata["next"])

	if err := s.failStream(req); !s.isMasked(err) {
		require.Equal(s, apierr.ReasonConflict, apierr.ReasonOf(err), err)
	}
	s.requireEarly(codes.Unimplemented, "Missing", s.conn.Invoke(s.ctx, "/log.v1.Topics/Missing", req, new(logv1.ProduceResponse)))
}

// The error quotes the method, and each % takes three bytes there.
func testLongErrors(s scenario) {
	_, stop := s.follow()
	err := s.conn.Invoke(s.ctx, "/log.v1.Topics/"+strings.Repeat("%25", 2300), s.request(nil), new(logv1.ProduceResponse))
	s.requireEarly(codes.Unimplemented, "%25%25", err)
	stop() // the other call has survived
}

func testDeadline(s scenario) {
	records, err := s.ConsumeStream(testutil.Context(s, 300*time.Millisecond), &logv1.TopicConsumeRequest{Topic: s.topic, Offset: 1})
	require.NoError(s, err)
	_, err = records.Recv()
	s.requireCode(codes.DeadlineExceeded, err)
	s.awaitOpenCalls(0)
}

func testCancellation(s scenario) {
	_, stop := s.follow()
	s.awaitOpenCalls(1)
	stop()
	s.awaitOpenCalls(0)
}

func testCompression(s scenario) {
	gzip := grpc.UseCompressor("gzip")
	s.streamRoundTrip(2, 5, make([]byte, 100_000), gzip)
	require.NoError(s, s.roundTrip(bytes.Repeat(random(1000), 1000), gzip))
	_, err := s.Produce(s.ctx, s.request(make([]byte, 2_000_000)), gzip)
	require.ErrorContains(s, err, "the decompressed message exceeds the limit")
}

// Large messages travel in both directions at once, which can deadlock a balancer's flow control.
func testLarge(s scenario) {
	value := bytes.Repeat(random(1000), 1000)
	s.streamRoundTrip(1, 10, value)
	var calls errgroup.Group
	calls.SetLimit(4)
	for range 10 {
		calls.Go(func() error { return s.roundTrip(value) })
	}
	require.NoError(s, calls.Wait())
}

func testOversized(s scenario) {
	oversized := s.request(make([]byte, 2_000_000))
	_, err := s.Produce(s.ctx, oversized)
	s.requireEarly(codes.InvalidArgument, "exceeds the limit", err)
	s.requireEarly(codes.InvalidArgument, "exceeds the limit", s.failStream(oversized))
}

func testMetadata(s scenario) {
	ctx := metadata.AppendToOutgoingContext(s.ctx, "logd-request-id", "once", "a-bin", "\x00\xff", "a-bin", "b", "baggage", strings.Repeat("x", 3000))
	var header metadata.MD
	for range 2 {
		ack, err := s.Produce(ctx, s.request(nil), grpc.Header(&header))
		require.NoError(s, err)
		require.EqualValues(s, 1, ack.GetOffset())
	}
	require.Len(s, header["logd-position"], 1)
	ctx = metadata.AppendToOutgoingContext(s.ctx, "logd-position", header["logd-position"][0])
	_, err := s.Consume(ctx, &logv1.TopicConsumeRequest{Topic: s.topic, Offset: 1})
	require.NoError(s, err)
}
