package e2e_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/test/harness"
)

// boot starts nodes, without waiting for anything.
func (w *world) boot(nodes ...*harness.Node) {
	w.t.Helper()
	for _, n := range nodes {
		require.NoError(w.t, n.Process.Start())
	}
}

// stop sends SIGTERM to n, and requires that n exits with code 0 within waitTimeout.
func (w *world) stop(n *harness.Node) {
	w.t.Helper()
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	require.NoError(w.t, n.Stop(ctx))
}

// kill sends SIGKILL to each of the nodes that is running.
func (w *world) kill(nodes ...*harness.Node) {
	w.t.Helper()
	for _, n := range nodes {
		if n.IsRunning() {
			require.NoError(w.t, n.Kill())
		}
	}
}

func (w *world) wipe(nodes ...*harness.Node) {
	w.t.Helper()
	for _, n := range nodes {
		require.NoError(w.t, os.RemoveAll(n.DataDir))
	}
}

// rejoinEmpty kills n, wipes it and removes it from the cluster. It then starts n, and waits until n votes under a new id.
func (w *world) rejoinEmpty(n *harness.Node) {
	w.t.Helper()
	old := w.stats(n).GetNodeId()
	require.NoError(w.t, n.Kill())
	w.wipe(n)
	w.removePeer(old)
	require.NoError(w.t, n.Process.Start())
	require.NoError(w.t, w.NodeReady(w.ctx, n))
	id := w.stats(n).GetNodeId()
	require.NotEqual(w.t, old, id)
	w.awaitVoter(id)
}

// readiness returns a running node's reason for not being ready, or "" if it is ready.
func (w *world) readiness(n *harness.Node) (string, error) {
	_, err := harness.Get(w.ctx, "http://"+n.Admin+"/readyz")
	switch {
	case err == nil:
		return "", nil
	case !n.IsRunning():
		return "", harness.Permanent(fmt.Errorf("%s has ended:\n%s", n.Name, n.Tail(20)))
	case !strings.Contains(err.Error(), "503"):
		return "", err
	}
	return err.Error(), nil
}

// awaitNotReadyReason waits until a node's reason for not being ready contains all the given strings.
func (w *world) awaitNotReadyReason(n *harness.Node, parts ...string) {
	w.t.Helper()
	w.until(fmt.Sprintf("%s says %q", n.Name, parts), func() error {
		got, err := w.readiness(n)
		if err != nil {
			return err
		}
		for _, part := range parts {
			if !strings.Contains(got, part) {
				return fmt.Errorf("the node reports %q", got)
			}
		}
		return nil
	})
}

// awaitReasonEverywhere waits until all the given strings appear wherever an operator may look: in the node's reason
// for not being ready, in its log, and in a command's output.
func (w *world) awaitReasonEverywhere(n *harness.Node, parts ...string) {
	w.t.Helper()
	w.awaitNotReadyReason(n, parts...)
	awaitIn := func(where string, read func() string) { // each source may show the text at a different time
		w.until(fmt.Sprintf("%s of %s says %q", where, n.Name, parts), func() error {
			text := read()
			for _, part := range parts {
				if !strings.Contains(text, part) {
					return fmt.Errorf("%q is not in\n%s", part, text)
				}
			}
			return nil
		})
	}
	awaitIn("the log", func() string { return testutil.ReadFile(w.t, n.Log) })
	awaitIn("logd members -admin", func() string { return w.logd("members", "-admin", n.Admin) })
}

// awaitCluster waits until exactly these nodes are one cluster in which all of them vote, and returns its uuid.
func (w *world) awaitCluster(nodes ...*harness.Node) string {
	w.t.Helper()
	for _, n := range nodes {
		require.NoError(w.t, w.NodeReady(w.ctx, n))
	}
	var uuids, ids []string
	for _, n := range nodes {
		w.until(n.Name+" has the configuration", func() error {
			st, err := w.Stats(w.ctx, n)
			if err != nil {
				return err
			}
			voters := 0
			for _, p := range st.GetPeers() {
				if p.GetVoter() {
					voters++
				}
			}
			if voters != len(nodes) || len(st.GetPeers()) != len(nodes) {
				return fmt.Errorf("the node's peers are %v", st.GetPeers())
			}
			return nil
		})
		st := w.stats(n)
		uuids, ids = append(uuids, st.GetClusterId()), append(ids, st.GetNodeId())
		for _, p := range st.GetPeers() {
			require.True(w.t, slices.ContainsFunc(nodes, func(n *harness.Node) bool { return strings.HasPrefix(p.GetId(), n.Name+".") }), "%s", p.GetId())
		}
	}
	require.Len(w.t, slices.Compact(uuids), 1, "all nodes are in the same cluster")
	slices.Sort(ids)
	require.Len(w.t, slices.Compact(ids), len(nodes))
	return uuids[0]
}

// prepareNodes prepares a cluster with the given number of nodes, for a test that does not use the proxy.
func prepareNodes(t *testing.T, nodes int) *world {
	t.Helper()
	return prepare(t, nil, func(o *harness.Options) { o.Nodes = nodes })
}

func TestNodesStartAtOnce(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	uuids := map[string]bool{}
	for _, n := range []int{1, 3, 3, 3, 3, 5} {
		w := prepareNodes(t, n)
		w.boot(w.Nodes...)
		uuids[w.awaitCluster(w.Nodes...)] = true
		w.kill(w.Nodes...)
	}
	require.Len(t, uuids, 6)
}

// The nodes start one after the other, each when the earlier ones are waiting for it.
func TestNodesStartInAnyOrder(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	for _, order := range [][]int{{0, 1, 2}, {0, 2, 1}, {1, 0, 2}, {1, 2, 0}, {2, 0, 1}, {2, 1, 0}} {
		w := prepareNodes(t, 3)
		for i, at := range order {
			w.boot(w.Nodes[at])
			for _, n := range order[:i+1] {
				if i < 2 {
					w.awaitReasonEverywhere(w.Nodes[n], "bootstrap_expect is 3", fmt.Sprintf("%d without state are here", i+1))
				}
			}
		}
		w.awaitCluster(w.Nodes...)
		w.kill(w.Nodes...)
	}
}

// Without the third node no cluster forms, however often the others start.
func TestOneNodeIsMissing(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepareNodes(t, 3)
	two := w.Nodes[:2]
	for range 3 {
		w.boot(two...)
		for _, n := range two {
			w.awaitReasonEverywhere(n, "bootstrap_expect is 3", "2 without state are here")
		}
		w.kill(two...)
	}
	w.boot(two...)
	for _, n := range two {
		w.awaitReasonEverywhere(n, "2 without state are here")
		require.Empty(t, w.stats(n).GetClusterId())
		require.NoFileExists(t, filepath.Join(n.DataDir, "promise"))
	}
	w.boot(w.Nodes[2])
	w.awaitCluster(w.Nodes...)
}

// Four nodes start where three are expected. Either all four report that they are waiting until one leaves, or three
// form the cluster first and the fourth joins them. Rarely, two nodes each pick a different set of three, and at least
// one of the two has to wait for 'logd bootstrap forget'.
func TestOneNodeTooMany(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	waited := 0
	for range 3 {
		w := prepareNodes(t, 3)
		extra, err := w.AddNode(3)
		require.NoError(t, err)
		w.boot(w.Nodes...)
		checkAllWait := func() error {
			for _, n := range w.Nodes {
				if got, err := w.readiness(n); err != nil || !strings.Contains(got, "4 nodes without state are here") {
					return errors.Join(fmt.Errorf("%s says %q", n.Name, got), err)
				}
			}
			return nil
		}
		hasRivals := false
		w.until("the nodes wait, form a cluster, or compete to form one", func() error {
			err := checkAllWait()
			hasRivals = slices.ContainsFunc(w.Nodes, w.hasRefusedPromise)
			if err != nil && (hasRivals || !slices.ContainsFunc(w.Nodes, func(n *harness.Node) bool { return w.stats(n).GetClusterId() == "" })) {
				return nil
			}
			return err
		})
		if hasRivals {
			clusters := map[string]bool{"": true}
			for _, n := range w.Nodes {
				clusters[w.stats(n).GetClusterId()] = true
			}
			require.LessOrEqual(t, len(clusters), 2, "at most one cluster forms")
			w.kill(w.Nodes...)
			continue
		}
		if checkAllWait() == nil {
			waited++
			w.kill(extra)
			w.awaitCluster(w.Nodes[:3]...)
			w.boot(extra)
		}
		w.awaitCluster(w.Nodes...)
		w.kill(w.Nodes...)
	}
	t.Logf("the nodes waited in %d of 3 rounds", waited)
}

// hasRefusedPromise reports whether n has tried to bootstrap a cluster, and another node has refused its promise
// because that node is promised to, or a member of, a different cluster.
func (w *world) hasRefusedPromise(n *harness.Node) bool {
	got, _ := w.readiness(n) // if the node does not answer, the result is false
	return strings.Contains(got, "refused the promise") && (strings.Contains(got, "already promised to") || strings.Contains(got, "is in a cluster already"))
}

// replaceInFile replaces each old string in a file with the new string after it. The file must change.
func replaceInFile(t *testing.T, file string, oldnew ...string) {
	t.Helper()
	editFile(t, file, func(text string) string {
		changed := strings.NewReplacer(oldnew...).Replace(text)
		require.NotEqual(t, text, changed, "the file contains none of %q", oldnew)
		return changed
	})
}

const expectSetting = "bootstrap_expect = "

// Nodes with a different bootstrap_expect keep all nodes from forming a cluster. No node exits, and they form
// one once the number is fixed.
func TestMismatchedBootstrapExpect(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepareNodes(t, 4)
	groups := [][]*harness.Node{w.Nodes[:2], w.Nodes[2:]}
	for _, n := range groups[0] {
		replaceInFile(t, n.Config, expectSetting+"4", expectSetting+"2")
	}
	// Start the two nodes that expect 2 separately. Together they could rightly form a cluster before they meet the
	// others.
	w.boot(w.Nodes[0], w.Nodes[2], w.Nodes[3])
	w.awaitReasonEverywhere(w.Nodes[0], "bootstrap_expect is 4 on node", "but 2 here")
	for _, n := range groups[1] {
		w.awaitReasonEverywhere(n, "bootstrap_expect is 2 on node1", "but 4 here")
	}
	w.boot(w.Nodes[1])
	for _, n := range w.Nodes {
		w.awaitReasonEverywhere(n, "set the same number on all")
		require.Empty(t, w.stats(n).GetClusterId())
	}
	for _, n := range groups[0] {
		w.kill(n)
		replaceInFile(t, n.Config, expectSetting+"2", expectSetting+"4")
		w.boot(n)
	}
	uuid := w.awaitCluster(w.Nodes...)

	// bootstrap_expect has no effect on a node with state.
	n := w.Nodes[1]
	w.kill(n)
	replaceInFile(t, n.Config, expectSetting+"4", expectSetting+"2")
	w.boot(n)
	require.Equal(t, uuid, w.awaitCluster(w.Nodes...))
	w.logs(n.Process, "bootstrap_expect has no effect")
}

// writePromises writes a node id for each node; all must be stopped. For the given nodes it also writes a bootstrap
// promise to one cluster of all nodes, as a crash during the bootstrap may leave it. It returns that cluster's uuid.
func (w *world) writePromises(promised ...*harness.Node) (uuid string) {
	w.t.Helper()
	uuid = fmt.Sprintf("%08x-1111-4111-8111-111111111111", rand.Uint32())
	var ids []string
	for _, n := range w.Nodes {
		require.NoError(w.t, vfs.OS{}.MkdirAll(n.DataDir))
		id, err := datadir.LoadNodeID(vfs.OS{}, n.DataDir, n.Name)
		require.NoError(w.t, err)
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, n := range promised {
		store, err := bootstrap.Open(vfs.OS{}, n.DataDir)
		require.NoError(w.t, err)
		require.NoError(w.t, store.Make(bootstrap.Promise{Cluster: uuid, Initiator: ids[0], Servers: ids}))
	}
	return uuid
}

// However many nodes had promised when all were killed, they form the promised cluster.
func TestKilledAfterPromises(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	for n := 1; n <= 3; n++ {
		w := prepareNodes(t, 3)
		uuid := w.writePromises(w.Nodes[:n]...)
		w.boot(w.Nodes...)
		require.Equal(t, uuid, w.awaitCluster(w.Nodes...))
		w.kill(w.Nodes...)
	}
}

// All or some nodes are killed repeatedly at random moments of the bootstrap. A promise never disappears or
// changes, and the nodes finally form the promised cluster.
func TestLongKilledDuringBootstrap(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	promisesAtKills := 0
	for range 5 {
		w := prepareNodes(t, 3)
		seen := map[string]string{} // promises by node
		checkPromises := func() {
			for _, n := range w.Nodes {
				text, err := os.ReadFile(filepath.Join(n.DataDir, "promise"))
				if errors.Is(err, os.ErrNotExist) {
					require.NotContains(t, seen, n.Name, "a promise is gone")
					continue
				}
				require.NoError(t, err)
				if old, ok := seen[n.Name]; ok {
					require.Equal(t, old, string(text), "a promise was changed")
				}
				seen[n.Name] = string(text)
			}
		}
		for range 6 {
			for _, n := range w.Nodes {
				if !n.IsRunning() {
					w.boot(n)
				}
			}
			w.pause(time.Duration(rng.IntN(1200)) * time.Millisecond)
			for _, n := range w.Nodes {
				if rng.IntN(3) > 0 {
					w.kill(n)
				}
			}
			checkPromises()
			promisesAtKills += len(seen)
		}
		w.kill(w.Nodes...)
		checkPromises()
		w.boot(w.Nodes...)
		uuid := w.awaitCluster(w.Nodes...)
		for name, text := range seen {
			require.Contains(t, text, uuid, name)
		}
		w.kill(w.Nodes...)
	}
	t.Logf("%d promises were on disk at the kills", promisesAtKills)
}
