package devcluster_test

import (
	"context"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/devcluster"
)

// hookedContext calls onWait when its user is about to block on it.
type hookedContext struct {
	context.Context
	onWait func()
}

func (c hookedContext) Done() <-chan struct{} {
	c.onWait()
	return c.Context.Done()
}

func TestWaitLeaderNoticesANodeThatReturns(t *testing.T) {
	t.Parallel()
	waitAcross := func(t *testing.T, c *devcluster.Cluster, event func()) {
		t.Helper()
		got, err := c.WaitLeader(hookedContext{testutil.Context(t, timeout), sync.OnceFunc(event)})
		require.NoError(t, err)
		require.Same(t, c.Nodes()[0], got)
	}
	t.Run("revived", func(t *testing.T) {
		t.Parallel()
		c := start(t, devcluster.Options{Nodes: 1})
		n := leader(t, c)
		require.NoError(t, n.Kill())
		waitAcross(t, c, func() { require.NoError(t, n.Revive()) })
	})
	t.Run("healed", func(t *testing.T) {
		t.Parallel()
		c := start(t, devcluster.Options{Nodes: 1})
		require.NoError(t, c.Ready(testutil.Context(t, timeout)))
		n := leader(t, c)
		n.Partition()
		waitAcross(t, c, n.Heal)
	})
}
