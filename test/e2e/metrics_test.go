package e2e_test

import (
	"fmt"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/test/harness"
)

// metrics returns all series of the process with that admin address.
func (w *world) metrics(admin string) map[string]float64 {
	w.t.Helper()
	values, err := harness.Metrics(w.ctx, admin)
	require.NoError(w.t, err)
	return values
}

// gauge returns a series that the process with that admin address must have.
func (w *world) gauge(admin, series string) float64 {
	w.t.Helper()
	value, ok := w.metrics(admin)[series]
	require.True(w.t, ok, "%s has no metric %s", admin, series)
	return value
}

// metric returns a series of a node. It returns 0 if the node lacks the series or does not answer.
func (w *world) metric(n *harness.Node, series string) float64 {
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	values, _ := harness.Metrics(ctx, n.Admin) // the node may not be up yet
	return values[series]
}

// hasMetric returns nil if the process with that admin address has the series with that value.
func (w *world) hasMetric(admin, series string, want float64) error {
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	values, err := harness.Metrics(ctx, admin)
	if err != nil {
		return err
	}
	if got, ok := values[series]; !ok || got != want {
		return fmt.Errorf("%s has %s %v, not %v", admin, series, got, want)
	}
	return nil
}
