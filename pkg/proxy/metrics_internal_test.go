package proxy

import (
	"context"
	"errors"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// The metrics distinguish a refusal for the caller's own rate from one for overload, whether the proxy or a
// node refused.
func TestCallsPastARateAreCounted(t *testing.T) {
	m, err := newMetrics(prometheus.NewRegistry(), telemetry.NewAccessLog(hclog.NewNullLogger()),
		func(context.Context) (string, error) { return "", nil }, &route.Holder{})
	require.NoError(t, err)
	produce := &grpc.UnaryServerInfo{FullMethod: logv1.Log_Produce_FullMethodName}
	rateErr := apierr.Overloaded{Limit: "produce_rate"}
	for _, err := range []error{
		nil, errors.New("none of ours"), apierr.Overloaded{Why: "the disk is full"}, apierr.NotSent{},
		rateErr, rateErr.GRPCStatus().Err(),
	} {
		_, got := m.unary(t.Context(), nil, produce, func(context.Context, any) (any, error) { return nil, err })
		require.Equal(t, err, got)
	}
	require.EqualValues(t, 2, testutil.ToFloat64(m.rateLimited.WithLabelValues("Produce", labelNone)))
	require.Zero(t, testutil.ToFloat64(m.rateLimited.WithLabelValues("Consume", labelNone)))
}
