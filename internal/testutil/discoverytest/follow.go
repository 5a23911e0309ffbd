package discoverytest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/discovery"
)

// Follow runs src until the test ends, and requires that src then returns the context's error. The returned function
// waits for the next set of nodes, and returns nil if the source sends none within the given duration.
func Follow(t testing.TB, src discovery.Source, quiet time.Duration) (next func() []discovery.Node) {
	ctx, cancel := context.WithCancel(t.Context())
	up := make(chan []discovery.Node)
	done := make(chan error, 1)
	go func() { done <- src.Run(ctx, up) }()
	t.Cleanup(func() {
		cancel()
		require.ErrorIs(t, <-done, context.Canceled)
	})
	return func() []discovery.Node {
		timer := time.NewTimer(quiet)
		defer timer.Stop()
		select {
		case set := <-up:
			return set
		case <-timer.C:
			return nil
		}
	}
}
