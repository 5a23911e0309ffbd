package rpcserver_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	_ "google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver/rpcservertest"
	"github.com/logd-io/logd/internal/base/rpc/services"
	"github.com/logd-io/logd/internal/testutil"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

// lent counts the buffers of textCodec that have not been freed.
var lent atomic.Int64

type countingPool struct{}

func (countingPool) Get(n int) *[]byte { lent.Add(1); return buffers.Pool.Get(n) }

// Put also spoils the content, so that a later use shows.
func (countingPool) Put(b *[]byte) { lent.Add(-1); clear(*b); buffers.Pool.Put(b) }

// The limits of the tests' servers.
const (
	maxStreams = 8
	maxMessage = 300 << 10
	maxHeader  = 4 << 10
	window     = 64 << 10
	floodBytes = 10_000 // the size of each response of Flood
)

// textCodec passes strings. It sends a long one in pieces of pooled memory, as the product's codecs do.
type textCodec struct{}

func (textCodec) Name() string { return "proto" }

func (textCodec) Marshal(v any) (mem.BufferSlice, error) {
	text := v.(string)
	if text == "unencodable" {
		return nil, errors.New("no")
	}
	half := len(text) / 2
	return mem.BufferSlice{mem.Copy([]byte(text[:half]), countingPool{}), mem.SliceBuffer(nil), mem.Copy([]byte(text[half:]), countingPool{}), mem.SliceBuffer(nil)}, nil
}

func (textCodec) Unmarshal(data mem.BufferSlice, v any) error {
	*v.(*string) = string(data.Materialize())
	if *v.(*string) == "undecodable" {
		return errors.New("no")
	}
	return nil
}

func unary(name string, f func(ctx context.Context, request string) (string, error)) grpc.MethodDesc {
	return grpc.MethodDesc{MethodName: name, Handler: func(_ any, ctx context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		var request string
		if err := decode(&request); err != nil {
			return nil, err
		}
		return f(ctx, request)
	}}
}

func bidi(name string, f func(grpc.ServerStream) error) grpc.StreamDesc {
	return grpc.StreamDesc{StreamName: name, ClientStreams: true, ServerStreams: true, Handler: func(_ any, ss grpc.ServerStream) error { return f(ss) }}
}

// service is the service "t" of the tests, with more streams if a test needs its own.
func service(more ...grpc.StreamDesc) *grpc.ServiceDesc {
	return &grpc.ServiceDesc{
		ServiceName: "t", HandlerType: (*any)(nil),
		Methods: []grpc.MethodDesc{
			unary("Echo", func(_ context.Context, request string) (string, error) { return request, nil }),
			unary("Describe", describe),
			unary("Fail", fail),
		},
		Streams: append(more,
			bidi("Chat", chat),
			bidi("Flood", flood),
			bidi("Wait", func(ss grpc.ServerStream) error { <-ss.Context().Done(); return ss.Context().Err() }),
			bidi("Ignore", func(ss grpc.ServerStream) error { _ = ss.RecvMsg(new(string)); return nil }),
		),
	}
}

// describe responds with what a handler can learn about its call.
func describe(ctx context.Context, _ string) (string, error) {
	md, _ := metadata.FromIncomingContext(ctx)
	method, _ := grpc.Method(ctx)
	deadline, _ := ctx.Deadline()
	text := fmt.Sprint(method, " ", deadline.UTC())
	for _, name := range slices.Sorted(maps.Keys(md)) {
		text += fmt.Sprintf(" %s=%q", name, md[name])
	}
	err := errors.Join(
		grpc.SetHeader(ctx, metadata.Pairs("a", "1", "content-type", "ignored")), grpc.SendHeader(ctx, metadata.Pairs("a", "2", "b-bin", "\x00\xff")),
		grpc.SetTrailer(ctx, metadata.Pairs("c", "3", "grpc-status", "ignored")), grpc.SetTrailer(ctx, metadata.Pairs("c", "4")))
	if grpc.SetHeader(ctx, metadata.Pairs("late", "1")) == nil || grpc.SendHeader(ctx, nil) == nil {
		text += " and a second header"
	}
	return text, err
}

// fail returns the kind of error that the request names.
func fail(ctx context.Context, kind string) (string, error) {
	switch kind {
	case "plain":
		return "", errors.New("plain")
	case "deadline":
		return "", fmt.Errorf("wrapped: %w", context.DeadlineExceeded)
	case "header":
		return "", errors.Join(grpc.SetHeader(ctx, metadata.Pairs("a", "1")), status.Error(codes.Aborted, ""))
	case "long":
		return "", errors.Join(grpc.SetTrailer(ctx, metadata.Pairs("a", strings.Repeat("Z~", 30_000))), status.Error(codes.Aborted, ""))
	case "details":
		s, _ := status.New(codes.NotFound, "with details").WithDetails(wrapperspb.String("why"))
		return "", errors.Join(grpc.SetTrailer(ctx, metadata.Pairs("grpc-status-details-bin", "replaced")), s.Err())
	}
	return "", status.Error(codes.Aborted, kind)
}

// chat responds to each request with itself.
func chat(ss grpc.ServerStream) error {
	for {
		var text string
		err := ss.RecvMsg(&text)
		if err == nil {
			err = ss.SendMsg(text)
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// flood sends until that fails.
func flood(ss grpc.ServerStream) (err error) {
	for text := strings.Repeat("f", floodBytes); err == nil; {
		err = ss.SendMsg(text)
	}
	return err
}

// config returns the configuration of a server with the service "t".
func config(more ...grpc.StreamDesc) rpcserver.Config {
	table := services.New(services.Config{Codec: textCodec{}})
	table.RegisterService(service(more...), nil)
	cfg := rpcservertest.Config(table)
	cfg.MaxStreams, cfg.MaxMessageBytes, cfg.MaxHeaderBytes, cfg.StreamWindow = maxStreams, maxMessage, maxHeader, window
	return cfg
}
