package control_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/routing/control"
)

// Nodes send views rarely to an idle proxy, and often again after a call. The change of pace does not count
// as a failure, so the table stays the same.
func TestAnIdleProxyAsksForFewerHeartbeats(t *testing.T) {
	r := newRig(t, 3, func(c *control.Config) { c.QuietAfter = 200 * time.Millisecond })
	r.discoverAll()
	table := r.awaitTable(id(0), id(1), id(2))
	awaitHeartbeat := func(want time.Duration) {
		t.Helper()
		r.eventually(func() error {
			for _, f := range r.nodes {
				f.mu.Lock()
				got := f.heartbeat
				f.mu.Unlock()
				if got != want {
					return fmt.Errorf("%s has a heartbeat interval of %s, want %s", f.id, got, want)
				}
			}
			return nil
		})
	}
	awaitHeartbeat(5 * time.Second)
	node, err := r.pool.Ensure(id(1), r.nodes[1].addr)
	require.NoError(t, err)
	release := node.Acquire()
	awaitHeartbeat(500 * time.Millisecond)
	release()
	awaitHeartbeat(5 * time.Second)
	require.Same(t, table, r.holder.Load())
}
