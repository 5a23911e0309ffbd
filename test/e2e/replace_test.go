package e2e_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/test/harness"
)

// join adds a new node to the running cluster, and waits until it is a voter.
func (w *world) join() *harness.Node {
	w.t.Helper()
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	n, err := w.Join(ctx)
	require.NoError(w.t, err)
	return n
}

// retire removes a running node from the cluster, as an operator does.
func (w *world) retire(n *harness.Node) {
	w.t.Helper()
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	require.NoError(w.t, w.Retire(ctx, n), "retire %s", n.Name)
}

// Every node is replaced in turn, including the nodes in the proxy's configuration. Naive clients notice
// nothing.
func TestEveryNodeIsReplaced(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(200)
	for _, old := range w.Nodes[:3:3] {
		w.join()
		tr.more(50)
		w.retire(old)
		tr.more(50)
	}
	t.Logf("longest wait %v", tr.LongestWait())
	tr.finish()
	require.Len(t, w.stats(w.leader()).GetPeers(), 3)
	w.until("the removed nodes are forgotten", func() error {
		var st proxy.Status
		text, err := harness.Get(w.ctx, "http://"+w.proxy.Admin+"/api/status")
		if err == nil {
			err = json.Unmarshal([]byte(text), &st)
		}
		if err != nil {
			return err
		}
		members := w.logd("members", "-admin", w.leader().Admin)
		if len(st.Nodes) != 3 || strings.Contains(members, "failed") {
			return fmt.Errorf("the proxy knows %d nodes, and gossip\n%s", len(st.Nodes), members)
		}
		return nil
	})
}

// Three nodes become five, and then three again. Two of the original nodes leave, one of them the leader.
func TestClusterGrowsAndShrinks(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	tr := w.load()
	tr.more(200)
	w.join()
	w.join()
	tr.more(100)
	require.Len(t, w.stats(w.leader()).GetPeers(), 5)
	leader := w.leader()
	w.retire(leader)
	tr.more(50)
	for _, n := range w.Nodes[:3] {
		if n != leader {
			w.retire(n)
			break
		}
	}
	tr.more(100)
	t.Logf("longest wait %v", tr.LongestWait())
	tr.finish()
	require.Len(t, w.stats(w.leader()).GetPeers(), 3)
}
