package coordinator

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// The proxy's removal of the member may have come first.
func TestACancelledJoinAddsNoMember(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.settle(newcomer("a"))
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		for range 2000 { // the runner takes only some of them before they are withdrawn
			_, err := c.Join(ctx, "g", newcomer("b"))
			require.ErrorIs(t, err, context.Canceled)
		}
		synctest.Wait()
		require.Len(t, c.row().Members, 1)
	})
}
