package e2e_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// A cluster under load is upgraded from the programs in LOGD_OLD_BIN to the current ones, a node at a time. The
// load goes through an old proxy, and through a current one. No client sees an error, and all nodes have the
// same records. The test also downgrades, since an upgrade may have to be undone.
func TestUpgradeLatest(t *testing.T) {
	suite.Join(t, "upgrade")
	t.Parallel()
	old := oldPrograms(t)
	for name, proxies := range map[string]string{"through an old proxy": old, "through a current proxy": bin} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := prepare(t, nil, func(o *harness.Options) { o.Bin = old })
			w.proxy.Path = filepath.Join(proxies, "logproxy")
			w.up()
			tr := w.load()
			tr.more(200)
			for round, to := range []string{bin, old, bin} {
				for _, n := range w.Nodes {
					w.restart(n, to)
					tr.more(100)
				}
				w.requireGoClientWorks(fmt.Sprint("round-", round))
			}
			t.Logf("longest wait %v", tr.LongestWait())
			tr.finish()
		})
	}
}

// requireGoClientWorks writes and reads a new topic through the proxy.
func (w *world) requireGoClientWorks(name string) {
	w.t.Helper()
	const records, from, to = 300, 7, 290
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	topic := w.clientOf(w.proxy).Topic(name)
	producer, err := topic.Producer(ctx, 0)
	require.NoError(w.t, err)
	sent := make([]string, records)
	for i := range sent {
		sent[i] = fmt.Sprint("record ", i)
		require.NoError(w.t, producer.Send(ctx, &logv1.Record{Value: []byte(sent[i])}))
	}
	require.NoError(w.t, producer.Close(ctx))
	var read []string
	require.NoError(w.t, topic.ConsumeRange(ctx, from, to, func(rec *logv1.Record) error {
		read = append(read, string(rec.GetValue()))
		return nil
	}))
	require.Equal(w.t, sent[from:to], read)
	require.EqualValues(w.t, records, w.topicNextOffset("client", name))
}

// A follower catches up with a leader of the other version, even if that takes many replication requests of the
// maximum size.
func TestUpgradeLatestCatchingUp(t *testing.T) {
	suite.Join(t, "upgrade")
	t.Parallel()
	old := oldPrograms(t)
	for name, c := range map[string]struct{ leader, follower string }{
		"an old follower": {bin, old},
		"an old leader":   {old, bin},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const records, size = 200, 300 << 10
			w := startStable(t, func(o *harness.Options) { o.Bin = old }) // so the format is one that both versions read
			if c.leader != old {
				for _, n := range w.Nodes {
					w.restart(n, c.leader)
				}
			}
			n := w.follower()
			w.kill(n)
			_, err := harness.Produce(w.ctx, w.naive(), size, func(sent int) bool { return sent < records })
			require.NoError(t, err)
			n.Path = filepath.Join(c.follower, "logd")
			require.NoError(t, n.Start())
			require.NoError(t, w.NodeReady(w.ctx, n))
			want, err := harness.ReadTo(w.ctx, w.dial("client", w.leader()), 0, records)
			require.NoError(t, err)
			require.Len(t, want, records)
			w.requireRecords(n, want)
		})
	}
}

// The process on a copied data directory also exits when it or the cluster runs the old programs.
func TestUpgradeLatestTwoProcessesWithOneID(t *testing.T) {
	suite.Join(t, "upgrade")
	t.Parallel()
	old := oldPrograms(t)
	t.Run("the copy runs the old version", func(t *testing.T) {
		t.Parallel()
		w := startStable(t, func(o *harness.Options) { o.Bin = old }) // so the copy can read its data
		for _, n := range w.Nodes {
			w.restart(n, bin)
		}
		requireCopyExits(w, old)
	})
	t.Run("the cluster runs the old version", func(t *testing.T) {
		t.Parallel()
		requireCopyExits(startStable(t, func(o *harness.Options) { o.Bin = old }), bin)
	})
	t.Run("another node runs the old version", func(t *testing.T) {
		t.Parallel()
		w := startStable(t, func(o *harness.Options) { o.Bin = old })
		for _, n := range w.Nodes[:2] { // the test copies the first follower
			w.restart(n, bin)
		}
		w.elect(w.Nodes[0])
		requireCopyExits(w, bin)
	})
}
