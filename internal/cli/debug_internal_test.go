package cli

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestSamplesOfMetrics(t *testing.T) {
	const s = time.Second
	for name, tc := range map[string]struct {
		length, takes, interrupted time.Duration
		want                       []time.Duration
	}{
		"the end is no sample":      {3 * s, 0, time.Hour, []time.Duration{0, s, 2 * s}},
		"shorter than the interval": {s / 2, 0, time.Hour, []time.Duration{0}},
		"slow answers skip some":    {6 * s, 5 * s / 2, time.Hour, []time.Duration{0, 2 * s, 5 * s}},
		"the last is never skipped": {11 * s / 10, time.Minute, time.Hour, []time.Duration{0, s}},
		"the user ends it":          {time.Hour, 0, 3 * s / 2, []time.Duration{0, s}},
		"it ends during an answer":  {time.Hour, time.Minute, s, []time.Duration{0}},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), tc.interrupted)
				defer cancel()
				var got []time.Duration
				sample(ctx, tc.length, s, func(at time.Duration) {
					got = append(got, at)
					time.Sleep(tc.takes)
				})
				require.Equal(t, tc.want, got)
			})
		})
	}
}
