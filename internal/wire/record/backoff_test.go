package record_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestRetryDelay(t *testing.T) {
	for config, want := range map[record.QueueConfig][]int{
		{}:                        {4, 40, 400, 3600, 3600},
		{MaxBackoff: time.Minute}: {4, 40, 60, 60, 60},
		{Backoff: time.Second, MaxBackoff: 5 * time.Second}: {1, 2, 4, 5, 5},
	} {
		for i, seconds := range want {
			require.Equal(t, time.Duration(seconds)*time.Second, config.RetryDelay(i+1), "attempt %d of %+v", i+1, config)
		}
	}
}
