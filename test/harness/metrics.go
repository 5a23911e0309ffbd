package harness

import (
	"context"

	"github.com/logd-io/logd/internal/testutil"
)

// Metrics returns the values that the process with that admin address exports, with the keys of
// testutil.ParseMetrics.
func Metrics(ctx context.Context, admin string) (map[string]float64, error) {
	page, err := get(ctx, "http://"+admin+"/metrics")
	if err != nil {
		return nil, err
	}
	return testutil.ParseMetrics(page)
}
