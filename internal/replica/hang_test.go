package replica_test

import (
	"context"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/pkg/apierr"
)

// I14: a write that hangs stops the node too, and the others continue. Otherwise a leader whose disk hangs
// would lead for ever, since its heartbeats do not wait for the disk.
func TestAHungWriteEndsTheNode(t *testing.T) {
	t.Parallel()
	var on faultfs.Switch
	hang := faultfs.NewHang()
	rule := faultfs.When(faultfs.All(faultfs.Is(faultfs.Sync), func(op faultfs.Op) bool {
		return strings.HasSuffix(path.Base(op.Path), ".seg")
	}, on.On), hang.Act)
	c := boot(t, 3, nil)
	id := c.leader().id
	require.NoError(t, c.node(id).stop())
	c.conf = func(cfg *replica.Config) {
		if cfg.ID == id {
			cfg.FS = faultfs.Wrap(cfg.FS, rule)
		}
	}
	n := c.node(id)
	n.start()
	c.produce([16]byte{1}, 0, "before")
	n.awaitNext(1)
	n.await("ready", isReady)
	c.eventually(func() bool { // a node that has just started delays its candidacy
		for _, x := range c.up() {
			if x != n && x.r.View().IsLeader {
				_ = x.r.Transfer(context.Background(), id)
			}
		}
		return n.r.View().IsLeader
	}, "the node leads")
	on.Set(true)
	p, err := n.r.Submit(batchOf("stuck"))
	require.NoError(t, err)
	var fatal *replica.FatalError
	require.ErrorAs(t, <-n.ended, &fatal)
	require.ErrorContains(t, fatal, "has not returned")
	_, err = p.Result()
	require.ErrorIs(t, err, apierr.OutcomeUnknown{})
	r := n.detach()
	require.ErrorAs(t, r.Close(), &fatal, "Close fails while a write hangs")
	c.produce([16]byte{1}, 1, "after")
	on.Set(false)
	hang.Release(nil)
}
