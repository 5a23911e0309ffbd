package server_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/server"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// A caller cannot create metric series: not by method names, by the principals that a proxy names, or by
// request ids.
func TestCallersCannotCreateMetricSeries(t *testing.T) {
	reg := prometheus.NewRegistry()
	r := start(t, func(c *server.Config) { c.Registerer = reg })
	r.put("one")
	proxy, client := r.dial(tlsconf.RoleProxy, "p1"), r.dial(tlsconf.RoleClient, "app")
	ctx := testutil.Context(t, 10*time.Minute)
	before, after := testutil.SeriesAroundFlood(t, reg, func(i int) {
		_ = client.Invoke(ctx, fmt.Sprintf("/made.Up%d/Method%d", i, i), new(emptypb.Empty), new(emptypb.Empty)) // refused
		as := metadata.AppendToOutgoingContext(ctx, "logd-original-principal", fmt.Sprintf("principal-%d", i))
		if _, err := nodev1.NewNodeClient(proxy).Fetch(as, &nodev1.FetchRequest{MaxBytes: 1}); err != nil {
			t.Error(err)
		}
		id := metadata.AppendToOutgoingContext(ctx, "logd-request-id", fmt.Sprintf("id-%d", i))
		if _, err := logv1.NewLogClient(client).Produce(id, &logv1.ProduceRequest{}); err != nil {
			t.Error(err)
		}
	})
	require.Equal(t, before, after)
	t.Logf("%d series", before)
}

// The access log has one line per call, also for refused calls.
func TestAccessLog(t *testing.T) {
	log := new(testutil.Log)
	r := start(t, func(c *server.Config) {
		c.Logger = hclog.New(&hclog.LoggerOptions{Output: log, Level: hclog.Debug})
	})
	_, err := r.client().Produce(ctxOf(t), &logv1.ProduceRequest{})
	require.NoError(t, err)
	require.Len(t, log.With("access: call", "method=Produce", "code=OK", "took=", "principal=app"), 1)
	_, err = r.proxy().Fetch(ctxOf(t), &nodev1.FetchRequest{Offset: 9})
	require.Error(t, err)
	require.Len(t, log.With("access: call", "method=Fetch", "code=OutOfRange", "principal=alice"), 1, "a proxied call is logged with its principal")
	_, err = nodev1.NewNodeClient(r.dial(tlsconf.RoleClient, "app")).Join(ctxOf(t), &nodev1.JoinRequest{})
	require.Error(t, err)
	require.Len(t, log.With("access: call", "method=Join", "code=PermissionDenied", "principal=app"), 1)
	s, err := r.proxy().Append(ctxOf(t))
	require.NoError(t, err)
	require.NoError(t, s.CloseSend())
	_, err = s.Recv()
	require.Error(t, err)
	require.Len(t, log.With("access: call", "method=Append", "code=OK", "principal=alice"), 1)
}
