package e2e_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history/plant"
)

// TestChaos kills, pauses, restarts and deposes nodes at random under naive clients of every kind. The clients
// must see no error, and package history must find no violation in their answers. A second proxy is killed,
// too. Clients with their own session and request ids move between the two proxies, and have the same
// guarantees.
//
// LOGD_CHAOS=5m sets the duration, and raises the load. LOGD_CHAOS_SEED repeats a run's order of events.
func TestChaos(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w, injectFaults := prepareChaos(t)
	c := newWorkload(w)
	c.start()
	injectFaults(c)
	w.until("the history has every kind of call, which the planted violations need", func() error {
		if moves := c.moves.Load(); moves < 300 && !c.isStopped() {
			return fmt.Errorf("%d moves between proxies", moves)
		}
		return nil
	})
	clean := c.finish()
	for _, p := range plant.All {
		require.NoError(t, p.Check(clean))
	}
}

// prepareChaos starts a cluster with two proxies, and returns a function that calls injectFaults.
func prepareChaos(t *testing.T, tweaks ...func(*harness.Options)) (*world, func(*workload)) {
	w, injectFaults := planChaos(t, "", tweaks...)
	w.up()
	return w, injectFaults
}

// planChaos is like prepareChaos, but starts nothing.
func planChaos(t *testing.T, secondProxyConfig string, tweaks ...func(*harness.Options)) (*world, func(*workload)) {
	length := 15 * time.Second
	if v := os.Getenv("LOGD_CHAOS"); v != "" {
		var err error
		length, err = time.ParseDuration(v)
		require.NoError(t, err)
	}
	seed := testutil.Seed(t, "LOGD_CHAOS_SEED", uint64(time.Now().UnixNano()))

	w := prepareFor(t, nil, length+8*time.Minute, append(tweaks, withAppPrincipal)...)
	_, err := w.AddProxy(secondProxyConfig)
	require.NoError(t, err)
	return w, func(c *workload) { w.injectFaults(rand.New(rand.NewPCG(seed, 1)), length, c.failed) }
}

// injectFaults causes one fault after another, and waits after each until all nodes are healthy. The guarantees cover
// the loss of one node, and the loss of a majority for less time than the proxy holds produces.
func (w *world) injectFaults(rng *rand.Rand, length time.Duration, failed <-chan struct{}) {
	t := w.t
	names := []string{
		"kill", "kill and start at once", "stop", "term", "transfer", "kill two", "stop two", "stop the proxy",
		"kill the second proxy", "stop the second proxy",
	}
	second := w.Proxy[1]
	for end := time.Now().Add(length); time.Now().Before(end) && w.ctx.Err() == nil; {
		select {
		case <-failed:
			return
		default:
		}
		n, role := w.leader(), "leader"
		if rng.IntN(3) == 0 {
			n, role = w.Nodes[rng.IntN(len(w.Nodes))], "node"
		}
		other := w.Nodes[rng.IntN(len(w.Nodes))]
		downtime := time.Duration(rng.IntN(2500)) * time.Millisecond
		fault := rng.IntN(len(names))
		t.Logf("%s: %s %s, %s", names[fault], role, n.Name, downtime)
		switch fault {
		case 0:
			require.NoError(t, n.Kill())
			w.pause(downtime)
			require.NoError(t, n.Process.Start())
		case 1:
			require.NoError(t, n.Kill())
			require.NoError(t, n.Process.Start())
		case 2:
			w.suspend(downtime, n.Process)
		case 3:
			w.stop(n)
			require.NoError(t, n.Process.Start())
		case 4:
			w.transferToRandomNode(rng)
		case 5:
			require.NoError(t, n.Kill())
			if other != n {
				require.NoError(t, other.Kill())
			}
			w.pause(downtime / 2)
			require.NoError(t, w.Start())
		case 6:
			w.suspend(downtime, n.Process, other.Process)
		case 7:
			w.suspend(downtime, w.proxy.Process)
		case 8:
			require.NoError(t, second.Kill())
			w.pause(downtime / 4)
			require.NoError(t, second.Start())
			ctx, cancel := w.withTimeout(waitTimeout)
			require.NoError(t, w.ProxyReady(ctx, second))
			cancel()
		case 9:
			w.suspend(downtime, second.Process)
		}
		for _, n := range w.Nodes {
			ctx, cancel := w.withTimeout(waitTimeout)
			require.NoError(t, w.NodeReady(ctx, n))
			cancel()
		}
		w.pause(time.Duration(rng.IntN(1000)) * time.Millisecond)
	}
}

// suspend pauses processes for d.
func (w *world) suspend(d time.Duration, ps ...*harness.Process) {
	w.t.Helper()
	for _, p := range ps {
		require.NoError(w.t, p.Signal(syscall.SIGSTOP))
	}
	w.pause(d)
	for _, p := range ps {
		require.NoError(w.t, p.Signal(syscall.SIGCONT))
	}
}

// transferToRandomNode asks the leader to transfer leadership to a random node. The transfer may fail, since the leader
// may have lost leadership meanwhile.
func (w *world) transferToRandomNode(rng *rand.Rand) {
	st := w.stats(w.leader())
	target := st.GetPeers()[rng.IntN(len(st.GetPeers()))].GetId()
	conn, err := w.Dial("admin", w.leader())
	require.NoError(w.t, err)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(w.ctx, 5*time.Second)
	defer cancel()
	if _, err := nodev1.NewNodeClient(conn).TransferLeadership(ctx, &nodev1.TransferLeadershipRequest{TargetId: target}); err != nil {
		w.t.Logf("transfer to %s: %v", target, err)
	}
}

func (w *world) pause(d time.Duration) { harness.Sleep(w.ctx, d) }
