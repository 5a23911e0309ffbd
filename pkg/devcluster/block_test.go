package devcluster_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/devcluster"
)

// If a firewall closes the leader's port, the leader continues over the connections that it opened
// itself. Produces through the proxy resume, since the leader hands leadership over.
func TestProducesResumeWhenNothingConnectsToTheLeader(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{})
	old := leader(t, c)
	naive := proxyClient(t, c)
	require.Equal(t, []uint64{0, 1, 2}, produce(t, naive, 3))
	old.Block()
	begin := time.Now()
	require.Equal(t, []uint64{3}, produce(t, naive, 1), "no record is lost or duplicated")
	t.Logf("the first produce after the block took %v", time.Since(begin))
	next := leader(t, c)
	require.NotEqual(t, old.Name, next.Name)

	old.Heal()
	testutil.Eventually(t, timeout, func() error {
		if old.Agent().View().LeaderID != next.Agent().ID() {
			return errors.New("the old leader does not follow the new one yet")
		}
		return nil
	})
}
