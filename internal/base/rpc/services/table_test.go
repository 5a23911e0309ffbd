package services_test

import (
	"context"
	"fmt"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/rpc/services"
)

// recorder is a stats handler that notes its events.
type recorder struct {
	stats.Handler
	events []string
}

type tagKey struct{}

func (*recorder) TagRPC(ctx context.Context, info *stats.RPCTagInfo) context.Context {
	return context.WithValue(ctx, tagKey{}, info.FullMethodName)
}

func (r *recorder) HandleRPC(_ context.Context, event stats.RPCStats) {
	switch e := event.(type) {
	case *stats.InHeader:
		r.events = append(r.events, fmt.Sprint("at ", e.LocalAddr))
	case *stats.Begin:
		r.events = append(r.events, "begin")
	case *stats.End:
		r.events = append(r.events, fmt.Sprint("end ", status.Code(e.Error)))
	}
}

func TestTheStatsHandlerGetsWhatASpanNeeds(t *testing.T) {
	r := new(recorder)
	ctx := peer.NewContext(t.Context(), &peer.Peer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 8410}})
	err := services.New(services.Config{Stats: r}).Observe(ctx, "/t/M", func(ctx context.Context) error {
		r.events = append(r.events, fmt.Sprint("run ", ctx.Value(tagKey{})))
		return context.DeadlineExceeded
	})
	require.Equal(t, codes.DeadlineExceeded, status.Code(err))
	require.Equal(t, []string{"at 127.0.0.1:8410", "begin", "run /t/M", "end DeadlineExceeded"}, r.events)
}

func TestTheFirstInterceptorIsTheOutermost(t *testing.T) {
	var cfg services.Config
	order := ""
	for _, name := range []string{"a", "b", "c"} {
		cfg.Unary = append(cfg.Unary, func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			order += name
			return next(ctx, req)
		})
		cfg.Stream = append(cfg.Stream, func(service any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			order += name
			return next(service, ss)
		})
	}
	table := services.New(cfg)
	_, err := table.CallUnary(t.Context(), services.Method{Unary: func(_ any, ctx context.Context, _ func(any) error, intercept grpc.UnaryServerInterceptor) (any, error) {
		return intercept(ctx, nil, nil, func(context.Context, any) (any, error) { order += "U"; return nil, nil })
	}}, nil)
	require.NoError(t, err)
	require.NoError(t, table.CallStream("/t/M", services.Method{Stream: func(any, grpc.ServerStream) error { order += "S"; return nil }}, nil))
	require.Equal(t, "abcUabcS", order)
}
