package reload_test

import (
	"errors"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	promtest "github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/process/reload"
	"github.com/logd-io/logd/internal/testutil"
)

func TestAllOrNothing(t *testing.T) {
	reg := prometheus.NewRegistry()
	r, err := reload.New("logd", hclog.NewNullLogger(), reg)
	require.NoError(t, err)
	successful := func() float64 { return testutil.Metric(t, reg, "logd_config_last_reload_successful") }
	require.InDelta(t, 1, successful(), 0)

	used := 0
	fine := reload.Func(func() (func(), error) { return func() { used++ }, nil })
	broken := errors.New("broken")
	bad := reload.Func(func() (func(), error) { return nil, broken })
	require.ErrorIs(t, r.All(fine, bad, fine), broken)
	require.Zero(t, used, "if one part fails, no part is applied")
	require.InDelta(t, 0, successful(), 0)

	require.NoError(t, r.All(fine, fine))
	require.Equal(t, 2, used)
	require.InDelta(t, 1, successful(), 0)
	problems, err := promtest.GatherAndLint(reg)
	require.NoError(t, err)
	require.Empty(t, problems)
}
