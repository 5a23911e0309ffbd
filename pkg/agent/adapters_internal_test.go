package agent

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/autopilot"
)

// A server that never responded has no last contact, which must differ from 0.
func TestNoContactIsNotZero(t *testing.T) {
	require.Equal(t, int64(-1), serverHealth(autopilot.Server{LastContact: -1}).GetLastContactMs())
	require.Equal(t, int64(20), serverHealth(autopilot.Server{LastContact: 20 * time.Millisecond}).GetLastContactMs())
}
