package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// These tests follow the paths of docs/ops/upgrade.md from formats 1 and 2.

// oldCluster is a stored cluster of an old format. Released nodes serve it, under load through a released proxy.
type oldCluster struct {
	*world
	format   int
	programs string
	traffic  *traffic
	first    uint64 // the offset at which the traffic began
	// requireSample requires all that the archive holds. It needs the load to have ended.
	requireSample func()
}

// fromOldFormats runs a test for each old format. In make upgrade-older, the release that wrote the format serves it.
// Otherwise the bridge does, which saves two builds.
func fromOldFormats(t *testing.T, test func(*oldCluster)) {
	t.Parallel()
	bridge := bridgePrograms(t)
	for format, variable := range map[int]string{1: beforeTopicsVariable, 2: beforePacksVariable} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			t.Parallel()
			programs := os.Getenv(variable)
			if programs == "" {
				programs = bridge
			}
			test(startOldCluster(t, format, programs))
		})
	}
}

func startOldCluster(t *testing.T, format int, programs string) *oldCluster {
	w := prepare(t, nil, func(o *harness.Options) {
		o.Bin = programs
		o.Hold = 5 * time.Minute // it outlasts several starts of the whole cluster
	})
	o := &oldCluster{world: w, format: format, programs: programs}
	if format == 1 {
		o.serveFormat1()
	} else {
		o.serveFormat2()
	}
	o.traffic.more(50)
	return o
}

func (o *oldCluster) serveFormat1() {
	dir := o.t.TempDir()
	want := unpack(o.t, format1Cluster, dir)
	o.installDataDirs(dir)
	o.up()
	o.traffic = o.load()
	o.requireSample = func() {
		require.NoError(o.t, o.CompareNodes(o.ctx, o.Nodes, "", uint64(len(want)), func(got []*logv1.Record) error {
			return harness.CompareLogs(want, got)
		}))
	}
	o.first = uint64(len(want))
}

func (o *oldCluster) serveFormat2() {
	dir := extract(o.t, format2Cluster)
	want := readStoredContents(o.t, dir)
	o.installDataDirs(filepath.Join(dir, "d"))
	c := o.startWithClient()
	o.traffic = o.loadOf(o.proxy, "meanwhile")
	o.requireSample = func() {
		o.admin(bin, "topic", "delete", "-yes", "meanwhile")
		want.requireRetriesRecognized(o.world, c)
		want.requireTopics(o.world, c)
		want.requireConsumers(o.world, c)
		want.requireTokensValid(o.world, c)
	}
}

// requireUpgraded requires format 3 on all nodes, with the stored data and each record of the load exactly once.
func (o *oldCluster) requireUpgraded() {
	o.t.Helper()
	require.NoError(o.t, o.Ready(o.ctx))
	o.requireFormat(3, o.Nodes...)
	o.traffic.more(50)
	o.finishTraffic()
	o.requireSample()
}

// finishTraffic is traffic.finish for a topic that may begin with stored records.
func (o *oldCluster) finishTraffic() {
	o.t.Helper()
	o.traffic.halt()
	require.NoError(o.t, o.traffic.Err())
	topic := o.traffic.Topics[0]
	acked := o.traffic.OffsetsIn(topic)
	next := o.topicNextOffset("client", topic)
	require.EqualValues(o.t, len(acked), next-o.first, "records in the log")
	require.NoError(o.t, o.CompareNodes(o.ctx, o.Nodes, topic, next, func(records []*logv1.Record) error {
		for want, offset := range acked {
			require.Less(o.t, offset, next)
			got, err := harness.Number(records[offset].GetValue())
			require.NoError(o.t, err)
			require.Equal(o.t, want, got, "the record at offset %d", offset)
		}
		return nil
	}))
	o.traffic.awaitTail(next)
}

func (w *world) requireFormat(want int, nodes ...*harness.Node) {
	w.t.Helper()
	for _, n := range nodes {
		require.EqualValues(w.t, want, w.gauge(n.Admin, "logd_format"), n.Name)
	}
}

// The proxy holds its batches during the stop, and sends them again after the switch.
func TestUpgradeFormatByAFullStop(t *testing.T) {
	fromOldFormats(t, func(o *oldCluster) {
		o.upgradeByFullStop()
		o.restart(o.Nodes[0], bridgePrograms(o.t)) // a rollback to the bridge stays possible
		o.elect(o.Nodes[0])
		o.traffic.more(50)
		o.restart(o.Nodes[0], bin)
		o.requireUpgraded()
		switches := 0
		for _, n := range o.Nodes {
			switches += o.countInLog(n, "the cluster has switched its format")
		}
		require.Positive(o.t, switches)
	})
}

// Two nodes switch while the third, whose log is shorter, is down. It first returns with its old program.
func TestUpgradeFormatWithAMemberDown(t *testing.T) {
	fromOldFormats(t, func(o *oldCluster) {
		down := o.follower()
		o.kill(down)
		o.traffic.more(50)
		o.stopAll()
		o.bootWith(bin, o.others(down)...)
		require.NoError(o.t, o.Ready(o.ctx))
		o.requireFormat(3, o.others(down)...)
		o.traffic.more(50)
		if o.programs == bridgePrograms(o.t) {
			o.startWith(down, o.programs) // it reads format 3
			o.stop(down)
		} else {
			o.requireExitWith(down, o.programs)
		}
		o.bootWith(bin, down)
		o.requireUpgraded()
	})
}

// All nodes are killed under load, before the switch, and right after it. The tests of internal/replica crash at each write.
func TestUpgradeFormatWithKills(t *testing.T) {
	fromOldFormats(t, func(o *oldCluster) {
		o.kill(o.Nodes...)

		// A leader waits some seconds for the version of a frozen member. That leaves time for a kill before the switch.
		frozen := o.Nodes[2]
		pair := o.others(frozen)
		o.bootWith(bin, frozen)
		o.stats(frozen)
		require.NoError(o.t, frozen.Signal(syscall.SIGSTOP))
		o.bootWith(bin, pair...)
		o.awaitAny(pair, func(n *harness.Node) bool { return o.stats(n).GetState() == "leader" })
		o.kill(o.Nodes...)

		o.boot(pair...)
		switched := o.awaitAny(pair, func(n *harness.Node) bool { return o.metric(n, "logd_format") == 3 })
		o.kill(switched)
		o.kill(pair...)

		// One of the other nodes lacks the switch, and one may not know that it is committed.
		o.boot(o.others(switched)...)
		o.traffic.more(50)
		o.boot(switched)
		o.requireUpgraded()
	})
}

// awaitAny returns the first of the nodes to meet a condition. Unlike w.until, it keeps polling quickly.
func (w *world) awaitAny(nodes []*harness.Node, meets func(*harness.Node) bool) (found *harness.Node) {
	w.t.Helper()
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	require.NoError(w.t, harness.Until(ctx, func() error {
		for _, n := range nodes {
			if meets(n) {
				found = n
				return nil
			}
		}
		return errors.New("no node meets the condition")
	}))
	return found
}

// The nodes roll to the bridge, switch there, and roll on. One is upgraded too early, and the switch makes it ready.
func TestUpgradeFormatByWayOfTheBridge(t *testing.T) {
	fromOldFormats(t, func(o *oldCluster) {
		bridge := bridgePrograms(o.t)
		roll := func(programs string, nodes ...*harness.Node) {
			for _, n := range nodes {
				o.restart(n, programs)
				o.traffic.more(50)
			}
		}
		early := o.Nodes[0]
		if o.programs != bridge {
			roll(bridge, o.Nodes...)
			roll(o.programs, early)
		}
		o.upgradeTooEarly(early)
		o.requireFormat(o.format, o.Nodes...)
		o.awaitOutputOf(bridge, `"format": 3`, "operator", "upgrade", "-yes", "-format", "json")
		require.NoError(o.t, o.NodeReady(o.ctx, early))
		roll(bin, o.others(early)...)
		roll(bridge, early) // a rollback to the bridge stays possible
		roll(bin, early)
		o.requireUpgraded()
	})
}

// While one older member runs, new nodes change nothing, even as a majority or as the leader. They can be rolled back.
func TestUpgradeFormatWaitsForOlderMembers(t *testing.T) {
	fromOldFormats(t, func(o *oldCluster) {
		upgraded := o.others(o.leader())
		for _, n := range upgraded {
			o.upgradeTooEarly(n)
			o.winElection(n)
			o.traffic.more(50)

			direct := o.dial("client", n)
			_, err := produce(o.ctx, direct, "refused")
			require.Error(o.t, err)
			_, err = logv1.NewLogClient(direct).Consume(o.ctx, &logv1.ConsumeRequest{})
			require.Error(o.t, err)
		}
		o.requireFormat(o.format, upgraded...)
		for _, n := range upgraded {
			o.restart(n, o.programs)
		}
		o.elect(upgraded[0])
		o.traffic.more(50)
		o.finishTraffic()
	})
}

// upgradeTooEarly restarts a node with the current program among older members, and waits until it names both ways.
func (w *world) upgradeTooEarly(n *harness.Node) {
	w.t.Helper()
	w.stop(n)
	w.bootWith(bin, n)
	w.awaitNotReadyReason(n, "stop all nodes", "v0.3.0", "logd operator upgrade")
	w.logs(n.Process, "stop all nodes.*v0.3.0.*logd operator upgrade")
}

// winElection is elect for a node that yields its leadership at once.
func (w *world) winElection(n *harness.Node) {
	w.t.Helper()
	const won = `raft state.*state\W+leader`
	before := w.countInLog(n, won)
	w.until(n.Name+" wins an election", func() error {
		leader := w.leader()
		if w.countInLog(n, won) > before {
			return nil
		}
		return errors.Join(fmt.Errorf("%s leads", leader.Name), w.handOver(leader, n))
	})
}

func (w *world) countInLog(n *harness.Node, pattern string) int {
	return len(regexp.MustCompile(pattern).FindAllString(testutil.ReadFile(w.t, n.Log), -1))
}

// A current proxy that comes before the nodes stores a record once, or refuses it with a remedy.
func TestUpgradeFormatWithTheProxyFirst(t *testing.T) {
	fromOldFormats(t, func(o *oldCluster) {
		o.finishTraffic()
		conn := o.naiveTo(o.addProxyOf(bin))
		o.up()
		next := o.nextOffset("client")
		offset, err := produce(o.ctx, conn, "before the upgrade")
		if err == nil {
			require.Equal(o.t, next, offset)
			next++
		} else {
			require.ErrorContains(o.t, err, "upgrade")
			o.t.Logf("the refusal: %v", err)
		}

		o.upgradeByFullStop()
		offset, err = produce(o.ctx, conn, "after the upgrade")
		require.NoError(o.t, err)
		require.Equal(o.t, next, offset)
	})
}
