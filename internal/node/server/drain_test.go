package server_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestDrain(t *testing.T) {
	r := start(t, func(c *server.Config) { c.OffsetsInterval = time.Hour })
	ctx := ctxOf(t)
	health, err := healthv1.NewHealthClient(r.dial(tlsconf.RoleAdmin, "h")).Watch(ctx, &healthv1.HealthCheckRequest{})
	require.NoError(t, err)
	watch, err := r.proxy().WatchCluster(ctx, &nodev1.WatchClusterRequest{})
	require.NoError(t, err)
	_, err = watch.Recv()
	require.NoError(t, err)
	tail, err := r.client().ConsumeStream(ctx, &logv1.ConsumeRequest{})
	require.NoError(t, err)
	_, err = tail.Header()
	require.NoError(t, err)
	fetch, err := r.proxy().FetchTopicStream(ctx, &nodev1.FetchRequest{Topic: "default", HeartbeatMs: 20000, WithHoles: true})
	require.NoError(t, err)
	_, err = fetch.Header()
	require.NoError(t, err)

	// The server first only announces the drain, and still responds to every call.
	r.srv.SetDraining()
	for {
		resp, err := health.Recv()
		require.NoError(t, err)
		if resp.Status == healthv1.HealthCheckResponse_NOT_SERVING {
			break
		}
	}
	v, err := watch.Recv()
	require.NoError(t, err)
	require.True(t, v.Draining)
	r.requireServing()
	_, err = tail.Recv()
	require.NoError(t, err)

	// Two batches are in flight when the server begins to stop.
	r.hold()
	stream := r.append()
	require.NoError(t, stream.Send(batch(0, "a")))
	require.NoError(t, stream.Send(batch(1, "b")))
	a, b := <-r.arrived, <-r.arrived
	unary := make(chan error, 1)
	client := r.client()
	go func() {
		_, err := client.Produce(ctx, &logv1.ProduceRequest{})
		unary <- err
	}()
	c := <-r.arrived

	drained := make(chan error, 1)
	go func() { drained <- r.srv.Drain(ctx) }()
	_, err = tail.Recv()
	require.Equal(t, apierr.Draining{}, reasonOf(t, err))
	for err = nil; err == nil; {
		_, err = fetch.Recv() // earlier messages arrive first, then the error
	}
	require.Equal(t, apierr.Draining{}, reasonOf(t, err))
	_, err = watch.Recv()
	require.Equal(t, apierr.Draining{}, reasonOf(t, err))

	// The batches in flight are acknowledged, and then the stream ends with the reason.
	r.settle(a, nil)
	r.settle(b, nil)
	r.settle(c, nil)
	for range 2 {
		_, err = stream.Recv()
		require.NoError(t, err)
	}
	_, err = stream.Recv()
	require.Equal(t, apierr.Draining{}, reasonOf(t, err))
	require.NoError(t, <-unary)
	require.NoError(t, <-drained)
	_, err = health.Recv() // an open health watch does not delay a drain
	require.Equal(t, apierr.Draining{}, reasonOf(t, err))
}

func TestDrainCutsOffOpenStreamsAtItsDeadline(t *testing.T) {
	r := start(t)
	r.hold()
	stream := r.append()
	require.NoError(t, stream.Send(batch(0, "a")))
	<-r.arrived // never settled
	why := errors.New("time is over")
	ctx, cancel := context.WithTimeoutCause(ctxOf(t), 50*time.Millisecond, why)
	defer cancel()
	require.ErrorIs(t, r.srv.Drain(ctx), why)
	_, err := stream.Recv()
	require.Equal(t, codes.Unavailable, status.Code(err))
}

func TestMetrics(t *testing.T) {
	reg := prometheus.NewRegistry()
	r := start(t, func(c *server.Config) { c.Registerer = reg })
	r.requireServing()
	require.Equal(t, 1.0, handled(t, reg, "Produce", "OK"))
	require.Zero(t, handled(t, reg, "Produce", "Internal"))
}

// handled returns how often a method has ended with a code.
func handled(t *testing.T, reg *prometheus.Registry, method, code string) float64 {
	return testutil.Sum(t, reg, "grpc_server_handled_total", "grpc_method", method, "grpc_code", code)
}

func TestNewRefusesAnEmptyConfig(t *testing.T) {
	_, err := server.New(server.Config{})
	require.Error(t, err)
}
