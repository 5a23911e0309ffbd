package e2e_test

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/test/harness"
)

// Kafka's producers and a group, and urgent, unique and periodic jobs are in use through a proxy of each version, while the
// nodes are upgraded, rolled back, upgraded again and switched. Each version leads the other. No record or job is lost,
// no record is stored twice, and both versions reach the same state.
func TestUpgradeLatestWithPartitionsGroupsAndJobs(t *testing.T) {
	t.Parallel()
	old := oldPrograms(t)
	w := prepare(t, nil, withAppPrincipal, func(o *harness.Options) { o.Bin = old })
	w.skipUnlessOldHasPartitions(old)
	w.addProxyOf(bin)
	w.listenForKafka(w.Proxy...)
	w.up()
	oldFormat := int(w.stats(w.Nodes[0]).GetFormat())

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
	w.switchToNewestFormat(oldFormat)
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

// The last release's proxy serves every kind of state of a sample on a node in the newest format. Its backup program and its
// mirror then copy all of that state.
func TestUpgradeLatestProgramsCarryPartitionsGroupsAndJobs(t *testing.T) {
	t.Parallel()
	old := oldPrograms(t)
	w := prepareManaged(t)
	w.skipUnlessOldHasPartitions(old)
	w.proxy.Path = filepath.Join(old, "logproxy")
	startedAt := time.Now()
	s := w.fillWithSample(4)
	w.requireFormat(newestFormat, w.Nodes...)
	s.requireKafkaSessions(w, startedAt)

	for want, command := range map[string][]string{
		`"partitions": ?3`:   {"topic", "describe", "late.grown"},
		`"priority": ?9`:     {"queue", "jobs", "-topic", "late.urgent", "work"},
		`Europe/Berlin`:      {"queue", "describe", "-topic", "late.periodic", "work"},
		`"billing"`:          {"cursor", "describe", "-topic", "late.grown", "billing"},
		`"state": ?"Stable"`: {"group", "describe", "shop/büro late.kafka"},
	} {
		args := append(command, "-address", w.proxy.Addr, "-format", "json")
		require.Regexp(t, want, testutil.CombinedOutput(t, exec.CommandContext(w.ctx, filepath.Join(old, "logd"), args...)))
	}
	w.admin(old, "backup", "-o", filepath.Join(s.dir, sampleBackup))

	target := prepareManaged(t)
	copied := target.startWithClient()
	mirror := harness.NewMirror(w.Cluster, target.Cluster, "*")
	mirror.Path = filepath.Join(old, "logd")
	require.NoError(t, mirror.Start())
	t.Cleanup(func() { _ = mirror.Close() }) // it exits after the promotion
	target.until("the mirror has created all topics", func() error {
		want, err := w.clientOf(w.proxy).Topics(w.ctx, "")
		require.NoError(t, err)
		got, err := copied.Topics(w.ctx, "")
		if err == nil && len(got) < len(want) {
			return fmt.Errorf("it has %d of %d, and its log ends with\n%s", len(got), len(want), mirror.Tail(5))
		}
		return err
	})
	w.admin(old, append([]string{"mirror", "promote"}, harness.MirrorFlags(w.Cluster, target.Cluster)...)...)
	s.endLeases()
	s.withIDsOf(target.readSampleTopics(copied)).requireContents(target, copied)

	s.importBackup(prepareManaged(t), s.dir)
}

// withIDsOf returns the sample with the topic ids of a mirror's target, which chooses its own.
func (s *sample) withIDsOf(copies map[string]sampleTopic) *sample {
	changed := *s
	changed.Topics = map[string]sampleTopic{}
	for name, topic := range s.Topics {
		topic.ID = copies[name].ID
		changed.Topics[name] = topic
	}
	return &changed
}
