package e2e_test

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/test/harness"
)

// addReadReplica adds a read replica in the zone "far", without starting it. Like a file that all nodes share, its
// configuration has the voters' bootstrap_expect.
func (w *world) addReadReplica() *harness.Node {
	w.t.Helper()
	n, err := w.AddNode(3)
	require.NoError(w.t, err)
	n.Env = []string{"LOGD_NON_VOTER=true", "LOGD_ZONE=far"}
	return n
}

// addProxyIn adds a proxy in that zone, without starting it.
func (w *world) addProxyIn(zone string) *harness.Proxy {
	w.t.Helper()
	p, err := w.AddProxy(fmt.Sprintf("zone = %q\n", zone))
	require.NoError(w.t, err)
	return p
}

// awaitHealthyReplica waits until autopilot has seen n healthy for longer than it needs to promote a node.
func (w *world) awaitHealthyReplica(n *harness.Node) (id string) {
	w.t.Helper()
	id = w.stats(n).GetNodeId()
	found := w.awaitHealth("healthy for long", id, func(s *nodev1.ServerHealth) bool { return s.GetHealthy() && s.GetStableMs() > 7000 })
	require.False(w.t, found.GetVoter())
	return id
}

// requireRefusedStart starts a stopped node with another value of non_voter.
func (w *world) requireRefusedStart(n *harness.Node, nonVoter bool, why string) {
	w.t.Helper()
	before := n.Env
	n.Env = []string{fmt.Sprint("LOGD_NON_VOTER=", nonVoter)}
	w.boot(n)
	code, err := n.Wait(w.ctx)
	require.NoError(w.t, err)
	require.NotZero(w.t, code)
	require.Contains(w.t, n.Tail(5), why)
	n.Env = before
}

// A read replica that starts with the voters joins them, and keeps its role through every failure.
func TestAReadReplicaUnderLoad(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	const grace = time.Second
	w := prepare(t, nil, func(o *harness.Options) { o.NodeConfig = fmt.Sprintf("autopilot { dead_server_grace = %q }\n", grace) })
	far := w.addReadReplica()
	local := w.addProxyIn("far")
	w.up()
	tr := w.loadOf(local, "")
	id := w.awaitHealthyReplica(far)
	w.awaitProxyPage(local, "/api/status", "reads go to "+far.Name+" in zone far")
	w.awaitAdminOutput("never", "members")
	require.Equal(t, 3.0, w.metric(far, "logd_replica_voters"))
	require.Equal(t, 1.0, w.metric(far, "logd_replica_read_replicas"))

	// With a fourth voter, these two failures would stop writes.
	leader := w.leader()
	w.kill(leader, far)
	tr.more(100)
	w.requireRefusedStart(leader, true, "is no read replica")
	w.requireRefusedStart(far, false, "belongs to the read replica")
	w.startWith(leader, bin)
	w.awaitHealth("dead beyond the grace period", id, func(s *nodev1.ServerHealth) bool { return s.GetDeadMs() > 3*grace.Milliseconds() })
	w.startWith(far, bin)

	require.NoError(t, far.Signal(syscall.SIGSTOP))
	tr.more(100)
	require.NoError(t, far.Signal(syscall.SIGCONT))
	tr.more(100)
	tr.finish()
	require.NoError(t, w.checkVoters(3))
	require.Contains(t, w.peers(), id)
}

// If all voters are lost, logd recover makes the read replica the voter of a new cluster.
func TestRecoverFromAReadReplica(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil)
	far := w.addReadReplica()
	w.up()
	tr := w.load()
	tr.more(100)
	tr.finish()
	want, err := w.ReadNode(w.ctx, far, w.nextOffset("client"))
	require.NoError(t, err)
	w.kill(w.Nodes...)

	require.Contains(t, w.logd("recover", "-yes", far.DataDir), "remove non_voter")
	w.logd("inspect", "verify", far.DataDir)
	w.requireRefusedStart(far, true, "is no read replica")
	far.Env = nil
	w.startWith(far, bin)
	require.Equal(t, far, w.leader())
	w.requireRecords(far, want)
}

// A read replica follows voters of the other version, and the switch waits for its upgrade.
func TestUpgradeLatestWithAReadReplica(t *testing.T) {
	suite.Join(t, "upgrade")
	t.Parallel()
	old := oldPrograms(t)
	w := prepare(t, nil, func(o *harness.Options) { o.Bin = old })
	w.up()
	voters := slices.Clone(w.Nodes)
	far := w.addReadReplica()
	w.startWith(far, bin)
	w.awaitHealthyReplica(far)
	w.restart(far, old)
	for _, n := range voters {
		w.restart(n, bin)
	}
	w.awaitAdminOutput("upgrade "+far.Name+".", "operator", "upgrade", "-dry-run")
	w.restart(far, bin)
	w.switchToNewestFormat()
	w.awaitHealthyReplica(far)
	w.requireGoClientWorks("through-the-old-proxy")
}

// bytesWritten returns how much a process has written to its files and sockets.
func bytesWritten(t *testing.T, p *harness.Process) (n int64) {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", p.PID()))
	if err != nil {
		t.Skipf("the system does not count the bytes of a process: %v", err)
	}
	var read int64
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &n)
	require.NoError(t, err)
	return n
}

// The manual's figures come from this test, with -v.
func TestReadsOfAReplicaCostTheLeaderAlmostNothing(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	const records, size, passes = 20_000, 1000, 25
	w := prepare(t, nil, withLongHeartbeat)
	far := w.addReadReplica()
	local := w.addProxyIn("far")
	w.up()
	_, err := harness.Produce(w.ctx, w.naive(), size, func(sent int) bool { return sent < records })
	require.NoError(t, err)
	w.awaitRest()
	w.awaitProxyPage(local, "/api/status", "reads go to "+far.Name+" in zone far")
	leader := w.leader()

	type cost struct {
		cpu   time.Duration
		bytes int64
	}
	total := func(n *harness.Node) cost {
		cpu, err := n.CPU()
		require.NoError(t, err)
		return cost{cpu, bytesWritten(t, n.Process)}
	}
	since := func(n *harness.Node, before cost) cost {
		now := total(n)
		return cost{now.cpu - before.cpu, now.bytes - before.bytes}
	}
	conn := w.naiveTo(local)
	leaderBefore, replicaBefore, began := total(leader), total(far), time.Now()
	for range passes {
		_, err := harness.ReadTo(w.ctx, conn, 0, records)
		require.NoError(t, err)
	}
	ofLeader, ofReplica, took := since(leader, leaderBefore), since(far, replicaBefore), time.Since(began)
	t.Logf("reading %d MB: the replica %+v, the leader %+v", records*size*passes/1_000_000, ofReplica, ofLeader)
	if testing.Verbose() {
		leaderBefore = total(leader)
		w.pause(took)
		t.Logf("the idle leader, for the same %v: %+v", took.Round(time.Second), since(leader, leaderBefore))
	}
	// The leader's CPU time is that of its heartbeats, so it depends on the machine's speed.
	require.Less(t, ofLeader.bytes, ofReplica.bytes/50)
}
