package admit

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/catalog"
)

func TestABulkLoadOfKeysSlowsDownWhileNothingIsPacked(t *testing.T) {
	var brake keyBrake
	began, rows := time.Now(), int64(catalog.MaxUnpackedKeys)
	last := began
	for now := began; now.Sub(began) < time.Hour; now = now.Add(keysRetryAfter) {
		for brake.admits(1000, rows, now) {
			require.Less(t, now.Sub(last), 3*time.Second)
			rows, last = rows+1000, now
		}
	}
	require.EqualValues(t, 2*catalog.MaxUnpackedKeys, rows)
	require.Greater(t, last.Sub(began), 3*time.Minute)
}
