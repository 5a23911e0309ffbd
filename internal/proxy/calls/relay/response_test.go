package relay_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
)

// RateLimitError is called for every produce and every read, nearly always without an error.
func TestRateLimitErrorOfNilDoesNotAllocate(t *testing.T) {
	require.Zero(t, testing.AllocsPerRun(100, func() {
		if relay.RateLimitError(nil) != nil {
			t.Error("RateLimitError(nil) returned an error")
		}
	}))
}
