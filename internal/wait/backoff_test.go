package wait_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wait"
)

func TestBackoffDoublesUpToItsLimitUntilItIsReset(t *testing.T) {
	var b wait.Backoff
	for range 2 {
		for _, ms := range []int{500, 1000, 2000, 4000, 8000, 16000, 30000, 30000} {
			limit, pause := time.Duration(ms)*time.Millisecond, b.Next()
			require.GreaterOrEqual(t, pause, limit/2)
			require.Less(t, pause, limit)
		}
		b.Reset()
	}
}
