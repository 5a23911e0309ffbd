package telemetry_test

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver/rpcservertest"
	"github.com/logd-io/logd/internal/base/rpc/services"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/testutil"
)

// threeAtOnce responds to a Watch with one burst of three empty messages.
type threeAtOnce struct {
	healthv1.UnimplementedHealthServer
}

func (threeAtOnce) Watch(_ *healthv1.HealthCheckRequest, ss healthv1.Health_WatchServer) error {
	var b burst.Builder
	for range 3 {
		b.Add(0, func(to []byte) []byte { return to })
	}
	return b.Flush(ss.Context(), ss.SendMsg)
}

func TestEachMessageOfABurstCounts(t *testing.T) {
	registry := prometheus.NewRegistry()
	calls, err := telemetry.ServerCalls(registry, healthv1.Health_ServiceDesc)
	require.NoError(t, err)
	s := services.New(services.Config{Stream: []grpc.StreamServerInterceptor{calls.StreamServer}, Codec: encoding.GetCodecV2("proto")})
	healthv1.RegisterHealthServer(s, threeAtOnce{})
	watch, err := healthv1.NewHealthClient(rpcservertest.ServeInMemory(t, rpcservertest.Config(s))).Watch(t.Context(), &healthv1.HealthCheckRequest{})
	require.NoError(t, err)
	received := 0
	for _, err = watch.Recv(); err == nil; _, err = watch.Recv() {
		received++
	}
	require.Equal(t, 3, received)
	require.EqualValues(t, 3, testutil.Sum(t, registry, "grpc_server_msg_sent_total"))
}
