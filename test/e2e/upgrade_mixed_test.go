package e2e_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/kafkabatch"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/testutil/txntest"
	"github.com/logd-io/logd/test/harness"
)

// mix is a world of prepareManaged during an upgrade. Its node has one version, and all other programs have the other.
type mix struct {
	*world
	nodes, programs string // the folders of the two versions
}

// inBothDirections runs a test with the last release's programs and a current node, and the other way round.
func inBothDirections(t *testing.T, test func(mix)) {
	t.Parallel()
	old := oldPrograms(t)
	for name, m := range map[string]mix{
		"old programs": {nodes: bin, programs: old},
		"old nodes":    {nodes: old, programs: bin},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(m.start(t))
		})
	}
}

// start returns a new cluster with m's versions, in the format of the last release.
func (m mix) start(t *testing.T) mix {
	m.world = prepareManaged(t)
	m.proxy.Path = filepath.Join(m.programs, "logproxy")
	m.startWith(m.Nodes[0], oldPrograms(m.t))
	if m.nodes == bin {
		m.restart(m.Nodes[0], bin)
	}
	m.up()
	m.requireFormat(releasedFormat, m.Nodes...)
	return m
}

// viaProxy runs the logd of that folder against w.proxy, and returns its standard output. It must succeed.
func (w *world) viaProxy(programs string, args ...string) string {
	w.t.Helper()
	cmd := exec.CommandContext(w.ctx, filepath.Join(programs, "logd"), args...)
	cmd.Env = []string{"LOGD_ADDR=" + w.proxy.Addr}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(w.t, err, "%s %v: %s", programs, args, &stderr)
	return string(out)
}

// A proxy writes and serves every kind of state of a sample on a node of the other version. The backup program and the
// mirror copy all of that state, and the node's data stays readable for both versions.
func TestUpgradeLatestProgramsCarryEveryFeature(t *testing.T) {
	suite.Join(t, "upgrade")
	inBothDirections(t, func(m mix) {
		startedAt := time.Now()
		s := m.fillWithSample(m.programs)
		s.requireKafkaSessions(m.world, startedAt)
		m.admin(m.programs, "backup", "-o", filepath.Join(s.dir, sampleBackup))

		m.restart(m.Nodes[0], m.programs)
		s.requireContents(m.world, m.startWithClient())
		m.restart(m.Nodes[0], m.nodes)
		c := m.startWithClient()
		s.requireTransactionsCommit(m.world, c)

		target := m.start(m.t)
		copied := target.clientOf(target.proxy)
		mirror := m.startMirror(m.programs, target.world)
		target.until("the mirror has created all topics", func() error {
			want, err := c.Topics(m.ctx, "")
			require.NoError(m.t, err)
			got, err := copied.Topics(m.ctx, "")
			if err == nil && len(got) < len(want) {
				return fmt.Errorf("it has %d of %d, and its log ends with\n%s", len(got), len(want), mirror.Tail(5))
			}
			return err
		})
		m.admin(m.programs, append([]string{"mirror", "promote"}, harness.MirrorFlags(m.Cluster, target.Cluster)...)...)
		s.endLeases()
		s.withIDsOf(target.readSampleTopics(copied)).requireContents(target.world, copied)

		s.importBackup(prepareManaged(m.t), s.dir)
	})
}

// startMirror copies all topics to another cluster, with the logd of that folder.
func (w *world) startMirror(programs string, target *world) *harness.Process {
	mirror := harness.NewMirror(w.Cluster, target.Cluster, "*")
	mirror.Path = filepath.Join(programs, "logd")
	require.NoError(w.t, mirror.Start())
	w.t.Cleanup(func() { _ = mirror.Close() }) // it exits after a promotion
	return mirror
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

// commandSteps returns commands in their order, each with a pattern for its output. Their topics have the prefix.
func commandSteps(prefix string) [][2]string {
	steps := [][2]string{
		{"topic create -partitions 2 -keys history @stock", ""},
		{"topic set -retain-age 48h -compression zstd @stock", ""},
		{"topic describe -format json @stock", `"retain_seconds": ?172800`},
		{"topic list", "@stock"},
		{"produce -topic @stock -record-key tea green", ""},
		{"key get -topic @stock tea", "^green"},
		{"consume -topic @stock -cursor cache", "^green"},
		{"key delete -topic @stock tea", ""},
		{"topic compact @stock", ""},
		{"topic create @mail", ""},
		{"queue create -topic @mail -rate-limit 100 -rate-burst 3 send", ""},
		{"queue set -topic @mail -lease 1m send", ""},
		{"queue describe -topic @mail -format json send", `"rate_burst": ?3`},
		{"produce -topic @mail -priority 9 first", ""},
		{"produce -topic @mail -delay 1h second", ""},
		{"queue jobs -topic @mail -format json send", `(?s)"priority": ?9.*scheduled`},
		{"queue cancel -topic @mail send 1", ""},
		{"consume -topic @mail -cursor billing -n 1", "^first"},
		{"cursor describe -topic @mail -format json billing", `"next_offset": ?1`},
		{"group reset -topic @mail -to 2 @group", ""},
		{"group describe -format json @group", "@mail"},
		{"erase -topic @mail -offset 0 -yes -wait", ""},
		{"consume -topic @mail -from 0 -n 1 -format json", "erased"},
		{"topic delete -yes @stock", ""},
	}
	for i, step := range steps {
		steps[i] = [2]string{strings.ReplaceAll(step[0], "@", prefix), strings.ReplaceAll(step[1], "@", prefix)}
	}
	return steps
}

// The commands of both versions work through the proxy. Those for operators work with a node of the other version.
func TestUpgradeLatestCommands(t *testing.T) {
	suite.Join(t, "upgrade")
	inBothDirections(t, func(m mix) {
		for prefix, programs := range map[string]string{"same.": m.programs, "other.": m.nodes} {
			for _, step := range commandSteps(prefix) {
				require.Regexp(m.t, step[1], m.viaProxy(programs, strings.Fields(step[0])...), "%s %s", programs, step[0])
			}
			m.viaProxy(programs, "produce", "-topic", prefix+"mail", "third")
			const stopAtThird = `read -r value; echo "$value"; [ "$value" != third ] || kill $PPID`
			require.Contains(m.t, m.viaProxy(programs, "work", "-topic", prefix+"mail", "-queue", "send", "--", "/bin/sh", "-c", stopAtThird), "third")
		}
		require.Contains(m.t, m.viaProxy(m.programs, "status", "-admin", m.Nodes[0].Admin), "node1")
		for _, step := range [][2]string{
			{"members", "node1"},
			{"operator raft list-peers", "node1"},
			{"operator autopilot state", "node1"},
			{"topic create direct", ""},
			{"topic set -retain-age 48h direct", ""},
			{"produce -topic direct hello", ""},
			{"consume -topic direct -from earliest", "hello"},
		} {
			require.Regexp(m.t, step[1], m.admin(m.programs, strings.Fields(step[0])...), step[0])
		}
	})
}

// No reader gets an open or aborted record.
func TestUpgradeLatestProgramsMeetTransactions(t *testing.T) {
	suite.Join(t, "upgrade")
	inBothDirections(t, func(m mix) {
		order := func(value string) *kgo.Record { return &kgo.Record{Topic: "orders", Value: []byte(value)} }
		m.createTopics("orders")
		producer := txntest.New(m.t, []string{m.kafkaAddress(m.proxy)}, "till")
		producer.Write(order("aborted")).Abort()
		producer.Write(order("committed")).Commit()
		producer.Write(order("open"))
		k := m.newKafkaCaller()
		k.requireSuccess(k.produce("orders", 0, kafkabatch.Of("behind")).ErrorCode)

		consumer, err := kgo.NewClient(kgo.SeedBrokers(m.kafkaAddress(m.proxy)), kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		require.NoError(m.t, err)
		defer consumer.Close()
		ctx, cancel := m.withTimeout(waitTimeout)
		defer cancel()
		poll := func() (values []string) {
			fetches := consumer.PollFetches(ctx)
			require.NoError(m.t, fetches.Err())
			fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
			return values
		}
		consume := func(count string) string {
			return m.viaProxy(m.programs, "consume", "-topic", "orders", "-from", "earliest", "-follow", "-n", count)
		}
		require.Equal(m.t, []string{"committed"}, poll())
		require.Equal(m.t, "committed\n", consume("1"))
		m.admin(m.programs, "transaction", "abort", "-yes", "till")
		require.Equal(m.t, []string{"behind"}, poll())
		require.Equal(m.t, "committed\nbehind\n", consume("2"))
	})
}

// The proxy, commands, backup program and mirror of the last release go on working after the switch.
func TestUpgradeLatestProgramsUseTheNewestFormat(t *testing.T) {
	suite.Join(t, "upgrade")
	t.Parallel()
	old := oldPrograms(t)
	w := prepare(t, nil)
	w.proxy.Path = filepath.Join(old, "logproxy")
	w.up()
	w.awaitAdminOutput(fmt.Sprint("already has format ", newestFormat), "operator", "upgrade")
	tr := w.load()
	tr.more(500)
	tr.finish()
	run := func(args ...string) string {
		cmd := exec.CommandContext(w.ctx, filepath.Join(old, "logd"), args...)
		cmd.Stdin = strings.NewReader("from an old client\n")
		return testutil.CombinedOutput(t, cmd)
	}
	require.Contains(t, run("produce", "-address", w.proxy.Addr), "acked 1")
	next := w.nextOffset("client")
	require.Contains(t, run("consume", "-address", w.proxy.Addr, "-linearizable", "-from", fmt.Sprint(next-1)), "from an old client")

	backup := filepath.Join(t.TempDir(), "backup")
	require.Contains(t, w.admin(old, "backup", "-o", backup), fmt.Sprintf("the records [0, %d)", next))
	restored := prepare(t, nil, func(o *harness.Options) { o.Nodes = 1 })
	restored.logd("inspect", "import", "-no-gap", "-i", backup, "-name", restored.Nodes[0].Name, restored.Nodes[0].DataDir)
	restored.up()
	w.requireCopyIn(restored)

	target := prepare(t, nil, func(o *harness.Options) { o.Nodes = 1 })
	target.up()
	mirror := w.startMirror(old, target)
	w.until("the mirror copies", func() error {
		if target.nextOffset("client") < next {
			return fmt.Errorf("its log ends with\n%s", mirror.Tail(5))
		}
		return nil
	})
	w.requireCopyIn(target)
}

// requireCopyIn requires that another cluster has the records of the topic default.
func (w *world) requireCopyIn(other *world) {
	w.t.Helper()
	want, err := w.ReadNode(w.ctx, w.leader(), w.nextOffset("client"))
	require.NoError(w.t, err)
	other.requireRecords(other.Nodes[0], want)
}
