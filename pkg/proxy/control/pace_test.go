package control_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/proxy/control"
)

// Nodes send views rarely to an idle proxy, and often again after a call. The change of pace does not count
// as a failure, so the table stays the same.
func TestNodesSpeakSeldomToAQuietProxy(t *testing.T) {
	r := newRig(t, 3, func(c *control.Config) { c.QuietAfter = 200 * time.Millisecond })
	r.known()
	table := r.sees(id(0), id(1), id(2))
	asked := func(want time.Duration) {
		t.Helper()
		r.eventually(func() error {
			for _, f := range r.nodes {
				f.mu.Lock()
				got := f.asked
				f.mu.Unlock()
				if got != want {
					return fmt.Errorf("%s was asked to speak every %s, not %s", f.id, got, want)
				}
			}
			return nil
		})
	}
	asked(5 * time.Second)
	node, err := r.pool.Ensure(id(1), r.nodes[1].addr)
	require.NoError(t, err)
	release := node.Acquire()
	asked(500 * time.Millisecond)
	release()
	asked(5 * time.Second)
	require.Same(t, table, r.holder.Load())
}
