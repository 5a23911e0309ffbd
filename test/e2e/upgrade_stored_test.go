package e2e_test

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// storedCluster has the data of an older release in the directories of its nodes, which have not started yet.
type storedCluster struct {
	*world
	// requireSample requires all that the archive holds, and no other topic.
	requireSample func()
}

// fromOlderFormats runs a test for each stored cluster that needs a migration.
func fromOlderFormats(t *testing.T, test func(storedCluster)) {
	t.Parallel()
	for name, install := range map[string]func(*world) (requireSample func()){
		"format 1":             (*world).installFormat1,
		"format 2":             (*world).installFormat2,
		"format 3":             func(w *world) func() { return w.installSample(format3Cluster) },
		"format 4":             func(w *world) func() { return w.installSample(format4Cluster) },
		"format 5":             func(w *world) func() { return w.installSample(format5Cluster) },
		"format 4, with nulls": func(w *world) func() { return w.installNulls(format4Nulls) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := prepare(t, nil)
			w.listenForKafka(w.proxy)
			test(storedCluster{w, install(w)})
		})
	}
}

func (w *world) installFormat1() (requireSample func()) {
	dir := w.t.TempDir()
	want := unpack(w.t, format1Cluster, dir)
	w.installDataDirs(dir)
	return func() {
		require.NoError(w.t, w.CompareNodes(w.ctx, w.Nodes, "", uint64(len(want)), func(got []*logv1.Record) error {
			return harness.CompareLogs(want, got)
		}))
	}
}

func (w *world) installFormat2() (requireSample func()) {
	dir := extract(w.t, format2Cluster)
	want := readStoredContents(w.t, dir)
	w.installDataDirs(filepath.Join(dir, "d"))
	return func() {
		c := w.clientOf(w.proxy)
		want.requireRetriesRecognized(w, c)
		want.requireTopics(w, c)
		want.requireConsumers(w, c)
		want.requireTokensValid(w, c)
	}
}

func (w *world) installSample(archive string) (requireSample func()) {
	s := w.installCluster(archive)
	return func() {
		c := w.clientOf(w.proxy)
		s.requireContents(w, c)
		s.requireRecordsOn(w, w.Nodes...)
		s.requireSameCluster(w, c)
	}
}

func (w *world) installNulls(archive string) (requireSample func()) {
	w.installDataDirs(filepath.Join(extract(w.t, archive), "d"))
	return w.requireNullsOutlastCompaction
}

// requireMigratedWithout writes to the two running nodes, and then starts the third. All three must have the stored data,
// and each new record exactly once.
func (c storedCluster) requireMigratedWithout(late *harness.Node) {
	c.t.Helper()
	require.NoError(c.t, c.proxy.Start())
	require.NoError(c.t, c.Ready(c.ctx))
	c.requireFormat(newestFormat, c.others(late)...)
	load := c.loadOf(c.proxy, "meanwhile")
	load.more(50)
	c.startWith(late, bin)
	c.requireFormat(newestFormat, late)
	c.elect(late)
	load.more(50)
	load.finish()
	c.awaitAdminOutput("meanwhile", "topic", "delete", "-yes", "meanwhile")
	c.requireSample()
	c.requireStatesAgreed()
}

// Two nodes migrate while the third is down.
func TestUpgradeStoredWithAMemberDown(t *testing.T) {
	suite.Join(t, "upgrade")
	fromOlderFormats(t, func(c storedCluster) {
		down := c.Nodes[0]
		c.boot(c.others(down)...)
		c.requireMigratedWithout(down)
	})
}

// All nodes are killed before the switch, and right after it. The tests of internal/replica crash at each write.
func TestUpgradeStoredWithKills(t *testing.T) {
	suite.Join(t, "upgrade")
	fromOlderFormats(t, func(c storedCluster) {
		// A leader waits some seconds for the version of a frozen member. That leaves time for a kill before the switch.
		frozen := c.Nodes[2]
		pair := c.others(frozen)
		c.boot(frozen)
		c.stats(frozen)
		require.NoError(c.t, frozen.Signal(syscall.SIGSTOP))
		c.boot(pair...)
		c.awaitAny(pair, func(n *harness.Node) bool { return c.stats(n).GetState() == "leader" })
		c.kill(c.Nodes...)

		c.boot(pair...)
		switched := c.awaitAny(pair, func(n *harness.Node) bool { return c.metric(n, "logd_format") == newestFormat })
		c.kill(switched)
		c.kill(pair...)

		// One of the other nodes lacks the switch, and one may not know that it is committed.
		c.boot(c.others(switched)...)
		c.requireMigratedWithout(switched)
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
