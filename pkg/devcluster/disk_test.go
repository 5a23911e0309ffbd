package devcluster_test

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/vfs"
)

// A failed sync in one of Raft's goroutines ends the leader and nothing else in the process. Clients
// notice a pause, and the node can be opened again on its data.
func TestANodeWhoseDiskFailsEndsAlone(t *testing.T) {
	t.Parallel()
	broken := map[string]*faultfs.Switch{}
	disks := map[string]vfs.FS{}
	for _, name := range []string{"node1", "node2", "node3"} {
		broken[name] = new(faultfs.Switch)
		disks[name] = faultfs.Wrap(vfs.OS{}, faultfs.When(
			faultfs.All(broken[name].On, faultfs.Is(faultfs.Sync)), faultfs.Fail(syscall.EIO)))
	}
	c := start(t, devcluster.Options{Disks: disks})
	log := proxyClient(t, c)
	put := func() uint64 {
		resp, err := log.Produce(t.Context(), &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("x")}})
		require.NoError(t, err)
		return resp.GetOffset()
	}
	put()
	n := leader(t, c)
	broken[n.Name].Set(true)
	put()
	err := <-c.Failed()
	var fatal *replica.FatalError
	require.ErrorAs(t, err, &fatal)
	require.ErrorIs(t, err, syscall.EIO)
	require.True(t, strings.HasPrefix(err.Error(), n.Name+": "), err)
	put()
	testutil.Eventually(t, timeout, func() error {
		if n.Running() {
			return errors.New("the node is still closing")
		}
		return nil
	})
	broken[n.Name].Set(false)
	require.NoError(t, n.Revive())
	last := put()
	testutil.Eventually(t, timeout, func() error {
		a := n.Agent()
		if v := a.View(); !v.Ready {
			return errors.New("not ready")
		}
		return nil
	})
	require.GreaterOrEqual(t, last, uint64(3))
}
