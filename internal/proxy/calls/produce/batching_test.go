package produce_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// Two batches in flight keep a leader busy. Later records wait, and are sent together when one of the two batches has
// its outcome. They are sent sooner if they fill a batch and the window has free capacity. (../DESIGN.md X16)
func TestAtMostTwoSmallBatchesAreInFlight(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	step := make(chan struct{})
	c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error { <-step; return nil }
	p := forwardtest.NewProxy(t, c, withLongTimeouts)
	held := 0
	produce := func(n, size int, kv ...string) {
		ctx := metadata.AppendToOutgoingContext(context.Background(), kv...)
		for range n {
			go func() { _, _ = p.Produce(ctx, forwardtest.Request(strings.Repeat("r", size))) }()
		}
		held += n
		awaitHeld(t, p, held)
	}
	awaitBatches := func(n int) {
		t.Helper()
		require.Eventually(t, func() bool { return batches(p) == n }, 20*time.Second, time.Millisecond)
	}
	produce(1, 10)
	awaitBatches(1)
	produce(1, 10)
	awaitBatches(2)
	produce(30, 10)
	require.Equal(t, 2, batches(p))
	step <- struct{}{}
	held--
	awaitBatches(3)
	c.Mu.Lock()
	require.Equal(t, []int{1}, c.Batches)
	c.Mu.Unlock()

	produce(1, 10) // waits: two are in flight
	require.Equal(t, 3, batches(p))
	const full = 256 << 10
	produce(1, full/2)
	require.Equal(t, 3, batches(p))
	produce(1, full/2) // this record does not fit, so the waiting ones become the third batch in flight
	awaitBatches(4)
	produce(1, 10, "logd-request-id", "x") // waits like any other small record
	require.Equal(t, 4, batches(p))
	produce(1, full) // this brings the batches in flight to five
	awaitBatches(6)
	produce(1, full) // waits: the window has no capacity for a sixth batch
	require.Equal(t, 6, batches(p))
	close(step)
	awaitBatches(7)
}
