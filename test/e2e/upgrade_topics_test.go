package e2e_test

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// addBoundProxy adds a current proxy with listener { topic = "orders" }.
func (w *world) addBoundProxy() *harness.Proxy {
	bound := w.addProxyOf(bin)
	text, err := os.ReadFile(bound.Config)
	require.NoError(w.t, err)
	require.NoError(w.t, os.WriteFile(bound.Config, []byte(strings.Replace(string(text), "listener {", "listener {\n  topic = \"orders\"", 1)), 0o600))
	return bound
}

// An old proxy keeps every guarantee for the unnamed log while the cluster begins to use topics, positions run ahead
// of offsets, and the leader dies. An old node cannot start on data with topics, and does not corrupt that data. An
// added node joins only once it is upgraded.
func TestUpgradeOlderProxyWorksBesideTopics(t *testing.T) {
	t.Parallel()
	old := programsBeforeTopics(t)
	w := prepare(t, nil, withAppPrincipal, func(o *harness.Options) { o.Bin = old })
	w.up()
	c := newWorkload(w)
	c.startNaive()
	c.more()
	w.upgradeWithoutWaiting()
	current := w.addProxyOf(bin)
	bound := w.addBoundProxy()
	w.up()
	// A cursor works through the old proxy too, and begins at the first record that the old nodes stored.
	w.until("the first cursor", func() error {
		resp, err := logv1.NewTopicsClient(w.naive()).Consume(w.ctx, &logv1.TopicConsumeRequest{Topic: "default", Cursor: "billing"})
		if err == nil {
			require.NotEmpty(t, resp.GetRecord().GetValue())
			require.Zero(t, resp.GetRecord().GetOffset())
		}
		return err
	})
	named := w.loadOf(current, "audit", "payments")
	named.more(500)
	for i, conn := range []grpc.ClientConnInterface{w.naiveTo(bound), harness.InTopic(w.naive(), "orders")} {
		offset, err := produce(w.ctx, conn, "an order")
		require.NoError(t, err)
		require.EqualValues(t, i, offset)
	}
	c.more()

	leader := w.leader()
	w.forceCheckpoint(leader, current)
	require.NoError(t, leader.Kill())
	c.more()
	w.requireExitWith(leader, old)
	w.startWith(leader, bin)
	c.more()
	named.finish()
	c.finish()

	late, err := w.AddNode(0)
	require.NoError(t, err)
	w.bootWith(old, late)
	w.awaitNotReadyReason(late, "upgrade that node")
	w.restart(late, bin)
}
