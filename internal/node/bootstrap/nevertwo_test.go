package bootstrap_test

import (
	"fmt"
	"os"
	"path"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/vfs"
)

// seedCount returns how many seeds a test simulates: the value of LOGD_SEEDS, or 25.
func seedCount() uint64 {
	if n, err := strconv.ParseUint(os.Getenv("LOGD_SEEDS"), 10, 64); err == nil {
		return n
	}
	return 25
}

// Whichever nodes die and whichever messages are lost, one uuid is never bootstrapped with two different lists of
// servers. Once all nodes are up and can reach each other, they form a cluster.
func TestNeverTwoClusters(t *testing.T) {
	suite.Join(t, "heavy")
	seeds := seedCount()
	for _, n := range []int{3, 5} {
		t.Run(fmt.Sprintf("%d nodes", n), func(t *testing.T) {
			for seed := range seeds {
				testutil.Bubble(t, func(t *testing.T) {
					w := simulate(t, seed, n, n)
					require.Empty(t, w.violations, "seed %d", seed)
					require.Len(t, w.bootstrapped, 1, "seed %d", seed)
					require.Empty(t, w.runErrors, "seed %d", seed)
					states := map[string]bool{}
					for _, n := range w.nodes {
						data, err := vfs.ReadFile(n.disk, path.Join(dir, "state"))
						require.NoError(t, err, "seed %d: %s", seed, n.id)
						states[string(data)] = true
					}
					require.Len(t, states, 1, "seed %d", seed)
				})
			}
		})
	}
}

// With one node too many, nodes that see different peers propose different lists. They may all stop, but must
// not bootstrap two clusters.
func TestNeverTwoClustersWithOneTooMany(t *testing.T) {
	suite.Join(t, "heavy")
	seeds := seedCount()
	var one, none int
	for _, n := range []int{4, 5} {
		for seed := range seeds {
			testutil.Bubble(t, func(t *testing.T) {
				w := simulate(t, seed, n, 3)
				require.Empty(t, w.violations, "seed %d", seed)
				require.LessOrEqual(t, len(w.bootstrapped), 1, "seed %d: %v", seed, w.bootstrapped)
				one += len(w.bootstrapped)
				none += 1 - len(w.bootstrapped)
			})
		}
	}
	require.Positive(t, one)
	t.Logf("one cluster %d times, none %d times", one, none)
}

func withLosses(w *world) { w.losses = true }

// Nodes lose all their data, and operators make nodes forget promises at the worst times, without checking. A
// cluster may be lost on all its nodes and another may begin, but two clusters never share a server.
func TestNoServerIsInTwoClusters(t *testing.T) {
	suite.Join(t, "heavy")
	var clusters [3]int
	for _, n := range []int{3, 4, 5} {
		for seed := range seedCount() {
			testutil.Bubble(t, func(t *testing.T) {
				w := simulate(t, seed, n, 3, withLosses)
				require.Empty(t, w.violations, "seed %d, %d nodes", seed, n)
				clusters[min(len(w.bootstrapped), 2)]++
			})
		}
	}
	require.Positive(t, clusters[1])
	t.Logf("no cluster %d times, one %d times, more %d times", clusters[0], clusters[1], clusters[2])
}

// The simulation finds the planted bugs that would put one server in two clusters.
func TestPlantedBugsAreFound(t *testing.T) {
	suite.Join(t, "heavy")
	const maxSeeds = 400
	for name, b := range map[string]bug{
		"a crash loses the promise":                 losesPromise,
		"a missing answer counts as a promise":      assumesPromise,
		"a node that forgot a promise keeps its id": forgetKeepsID,
		"a node that lost its data keeps its id":    wipeKeepsID,
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(maxSeeds) {
				found := false
				testutil.Bubble(t, func(t *testing.T) {
					w := simulate(t, seed, 4, 3, withLosses, func(w *world) { w.bug = b })
					found = len(w.violations) > 0
					if found {
						t.Logf("seed %d: %s", seed, w.violations[0])
					}
				})
				if found {
					return
				}
			}
			t.Fatalf("not found in %d histories", maxSeeds)
		})
	}
}
