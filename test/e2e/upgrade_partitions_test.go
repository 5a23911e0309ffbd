package e2e_test

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// Kafka's producers and a group, and urgent, unique and periodic jobs are in use through a proxy of each version, while the
// nodes are upgraded, rolled back, upgraded again and switched. Each version leads the other. No record or job is lost,
// no record is stored twice, and both versions reach the same state.
func TestUpgradeLatestWithPartitionsGroupsAndJobs(t *testing.T) {
	suite.Join(t, "upgrade")
	t.Parallel()
	old := oldPrograms(t)
	w := prepare(t, nil, withAppPrincipal, func(o *harness.Options) { o.Bin = old })
	w.addProxyOf(bin)
	w.listenForKafka(w.Proxy...)
	w.up()

	kafka := w.startKafkaLoad(kgo.Balancers(kgo.CooperativeStickyBalancer()), func(ctx context.Context, proxy int) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", w.kafkaAddress(w.Proxy[proxy]))
	})
	jobs := w.startUrgentLoad()
	more := func() {
		kafka.more()
		jobs.more()
	}
	for _, to := range []string{bin, old, bin} {
		w.restart(w.Nodes[0], to)
		w.elect(w.Nodes[1]) // the node follows the other version,
		more()
		w.elect(w.Nodes[0]) // and then leads it
		more()
		for _, n := range w.Nodes[1:] {
			w.restart(n, to)
		}
	}
	w.switchToNewestFormat()
	more()
	leader := w.leader()
	require.NoError(t, leader.Kill())
	more()
	w.requireExitWith(leader, old)
	w.startWith(leader, bin)
	jobs.finish()
	kafka.finish()
	w.requireFormat(newestFormat, w.Nodes...)
	w.requireStatesAgreed()
}

// requireStatesAgreed fails if a node has ever found that its state differs from that of others after the same entries.
// That happens if two versions apply an entry in different ways.
func (w *world) requireStatesAgreed() {
	w.t.Helper()
	for _, n := range w.Nodes {
		require.Zero(w.t, w.countInLog(n, "state differs"), n.Name)
	}
}
