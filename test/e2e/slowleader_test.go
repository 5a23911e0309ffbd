package e2e_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

const (
	leaderSlowMetric = "logd_replica_leader_slow"
	// verdictTime is longer than a leader takes to find itself slow. Tests that expect no handover watch that long.
	verdictTime = 30 * time.Second
)

func slowHandoversMetric(cause string) string {
	return fmt.Sprintf("logd_replica_slow_handovers_total{reason=%q}", cause)
}

// starve lets nodes run for only 10 ms in every 160, until the test ends or calls feed.
func (w *world) starve(nodes ...*harness.Node) (feed func()) {
	ctx, cancel := context.WithCancel(w.ctx)
	signal := func(sig syscall.Signal) {
		for _, n := range nodes {
			_ = n.Signal(sig) // the test notices a node that has ended
		}
	}
	var starving sync.WaitGroup
	starving.Go(func() {
		for ctx.Err() == nil {
			signal(syscall.SIGSTOP)
			harness.Sleep(ctx, 150*time.Millisecond)
			signal(syscall.SIGCONT)
			harness.Sleep(ctx, 10*time.Millisecond)
		}
	})
	feed = func() {
		cancel()
		starving.Wait()
	}
	w.t.Cleanup(feed)
	return feed
}

// awaitSlowHandover waits until a slow leader has handed over, and checks that it has told its operator why.
func (w *world) awaitSlowHandover(slow *harness.Node, cause string) {
	w.t.Helper()
	begin := time.Now()
	w.logs(slow.Process, "far slower than a follower; it transfers leadership.*cause.{1,3}"+cause)
	w.until("another node leads", func() error {
		if w.leader() == slow {
			return errors.New("the slow node leads")
		}
		return nil
	})
	w.t.Logf("the handover came after %v", time.Since(begin).Round(time.Second))
	require.Positive(w.t, w.metrics(slow.Admin)[slowHandoversMetric(cause)])
	w.awaitEvent(slow, "slow_leader", "It transfers leadership")
}

// awaitEvent waits until a node's stream of events has one of that kind with that text.
func (w *world) awaitEvent(n *harness.Node, kind, text string) {
	w.t.Helper()
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Admin+"/api/events", nil)
	require.NoError(w.t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(w.t, err)
	defer resp.Body.Close()
	lines := bufio.NewScanner(resp.Body)
	for lines.Scan() {
		if strings.Contains(lines.Text(), strconv.Quote(kind)) && strings.Contains(lines.Text(), text) {
			return
		}
	}
	w.t.Fatalf("%s has no event %s: %v", n.Name, kind, lines.Err())
}

// requireNoSlowLeader watches the nodes for that long. None may find itself slow, or even start a transfer. It returns
// how long each node has waited for a CPU at most.
func (w *world) requireNoSlowLeader(d time.Duration) []time.Duration {
	w.t.Helper()
	longestWaits := make([]time.Duration, len(w.Nodes))
	for end := time.Now().Add(d); time.Now().Before(end); harness.Sleep(w.ctx, 2*time.Second) {
		for i, n := range w.Nodes {
			m := w.metrics(n.Admin)
			require.Contains(w.t, m, leaderSlowMetric)
			require.Zero(w.t, m[leaderSlowMetric]+m[slowHandoversMetric("cpu")]+m[slowHandoversMetric("disk")], n.Name)
			longestWaits[i] = max(longestWaits[i], time.Duration(m["logd_replica_cpu_wait_seconds"]*float64(time.Second)))
		}
	}
	w.t.Logf("%s leads; the nodes waited up to %v for a CPU", w.leader().Name, longestWaits)
	return longestWaits
}

// I41: a starved leader hands over, and no write fails or is lost.
func TestAStarvedLeaderHandsOver(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := startStable(t)
	load := w.load()
	load.more(100)
	slow := w.leader()
	feed := w.starve(slow)
	w.awaitSlowHandover(slow, "cpu")
	load.more(100)
	feed()
	load.finish()
	t.Logf("the longest write took %v", load.LongestWait())
}

// I41: when all nodes lack CPU alike, no other node would lead better.
func TestALeaderStaysAmongStarvedNodes(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := startStable(t)
	load := w.load()
	load.more(100)
	feed := w.starve(w.Nodes...)
	w.requireNoSlowLeader(verdictTime)
	feed()
	load.finish()
}

// The setting turns handovers off, and a reload turns them on again.
func TestLongASlowLeaderIsKeptOnRequest(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	const kept = `raft {
  heartbeat_timeout = "3s"
  keep_slow_leader  = true
}
`
	w := prepare(t, nil, func(opt *harness.Options) { opt.Heartbeat, opt.NodeConfig = 0, kept })
	w.up()
	slow := w.leader()
	w.starve(slow)
	w.logs(slow.Process, "far slower than a follower, but keeps leading.*keep_slow_leader")
	require.NoError(t, w.hasMetric(slow.Admin, leaderSlowMetric, 1))
	require.Same(t, slow, w.leader())

	config := strings.Replace(testutil.ReadFile(t, slow.Config), "keep_slow_leader  = true", "", 1)
	require.NoError(t, os.WriteFile(slow.Config, []byte(config), 0o600))
	require.NoError(t, slow.Signal(syscall.SIGHUP))
	w.awaitSlowHandover(slow, "cpu")
}

// delaySyncs makes each fdatasync of a running node take longer, until the test ends.
func (w *world) delaySyncs(n *harness.Node, by time.Duration) {
	w.t.Helper()
	path, err := exec.LookPath("strace")
	if err != nil || os.Geteuid() != 0 {
		w.t.Skip("the test needs root and strace, to slow down a disk")
	}
	tracer := &harness.Process{
		Name: "strace", Path: path, Log: filepath.Join(w.t.TempDir(), "strace.log"),
		Args: []string{"-f", "-o", os.DevNull, "-e", "trace=fdatasync", "-e", fmt.Sprint("inject=fdatasync:delay_exit=", by.Microseconds()), "-p", strconv.Itoa(n.PID())},
	}
	require.NoError(w.t, tracer.Start())
	w.t.Cleanup(func() { require.NoError(w.t, tracer.Kill()) })
	w.logs(tracer, "attached")
}

// I41: the leader stays while all disks are slow, and hands over when only its own is.
func TestLongALeaderWithASlowDiskHandsOver(t *testing.T) {
	suite.Join(t, "long")
	t.Parallel()
	w := startStable(t)
	load := w.load()
	slow := w.leader()
	w.delaySyncs(slow, 50*time.Millisecond)
	t.Run("all disks are slow", func(t *testing.T) {
		w := w.in(t)
		for _, n := range w.Nodes {
			if n != slow {
				w.delaySyncs(n, 50*time.Millisecond)
			}
		}
		w.requireNoSlowLeader(verdictTime)
	})
	w.awaitSlowHandover(slow, "disk")
	load.more(100)
	load.finish()
	t.Logf("the longest write took %v", load.LongestWait())
}

// saturate produces values of that size as fast as the cluster takes them, until the test ends.
func (w *world) saturate(size int) {
	ctx, cancel := context.WithCancel(w.ctx)
	var producers sync.WaitGroup
	for range 4 {
		conn := w.naive()
		producers.Go(func() {
			for ctx.Err() == nil {
				_, _ = harness.Produce(ctx, conn, size, func(int) bool { return ctx.Err() == nil }) // overload may refuse records
			}
		})
	}
	w.t.Cleanup(func() {
		cancel()
		producers.Wait()
	})
}

// withSmallLog bounds the disk space of a cluster under full load.
func withSmallLog(opt *harness.Options) { opt.NodeConfig = `retain { size = "256MiB" }` }

// I41: full load on a machine that other programs crowd too is ordinary. The test is not parallel, since it saturates the CPU.
func TestLongFullLoadMovesNoLeader(t *testing.T) {
	suite.Join(t, "long")
	for _, size := range []int{100, 64 << 10} {
		t.Run(fmt.Sprint(size, " bytes"), func(t *testing.T) {
			w := startStable(t, withSmallLog)
			for range 2 * runtime.NumCPU() {
				hog := &harness.Process{Name: "hog", Path: "/bin/sh", Args: []string{"-c", "while :; do :; done"}, Log: filepath.Join(t.TempDir(), "log")}
				require.NoError(t, hog.Start())
				t.Cleanup(func() { require.NoError(t, hog.Kill()) })
			}
			w.saturate(size)
			w.requireNoSlowLeader(verdictTime + verdictTime/2)
		})
	}
}

// limitCPU gives a running node a quota of a twentieth of a core, until the test ends. It skips the test without root or cgroups.
func (w *world) limitCPU(n *harness.Node) {
	t := w.t
	t.Helper()
	root, file, quota := "/sys/fs/cgroup", "cpu.max", "5000 100000"
	if _, err := os.Stat(root + "/cpu/cpu.cfs_quota_us"); err == nil {
		root, file, quota = root+"/cpu", "cpu.cfs_quota_us", "5000"
	}
	group, err := os.MkdirTemp(root, "logd-test-")
	if err != nil {
		t.Skipf("the test needs to make a cgroup: %v", err)
	}
	t.Cleanup(func() { require.NoError(t, os.Remove(group)) })
	if err := os.WriteFile(filepath.Join(group, file), []byte(quota), 0); err != nil {
		t.Skipf("the test needs to set a CPU quota: %v", err)
	}
	pid := []byte(strconv.Itoa(n.PID()))
	require.NoError(t, os.WriteFile(filepath.Join(group, "cgroup.procs"), pid, 0))
	t.Cleanup(func() { require.NoError(t, os.WriteFile(filepath.Join(root, "cgroup.procs"), pid, 0)) })
}

// I41: a leader that uses up its CPU quota stays while the followers have the same quota, and hands over once they have
// none. The test is not parallel, since it saturates the CPU.
func TestLongALeaderUsesUpItsQuota(t *testing.T) {
	suite.Join(t, "long")
	w := startStable(t)
	slow := w.leader()
	w.limitCPU(slow)
	// Single calls without a proxy cost the leader far more than its followers.
	load, conn := &harness.Load{Producers: 128}, w.dial("client", slow)
	ctx, cancel := context.WithCancel(w.ctx)
	var producers sync.WaitGroup
	defer producers.Wait()
	defer cancel()
	producers.Go(func() { load.Run(ctx, conn) })
	t.Run("all nodes have the quota", func(t *testing.T) {
		w := w.in(t)
		for _, n := range w.Nodes {
			if n != slow {
				w.limitCPU(n)
			}
		}
		waits := w.requireNoSlowLeader(2 * verdictTime)
		require.Greater(t, waits[slices.Index(w.Nodes, slow)], 20*time.Millisecond, "the load must use up the quota")
	})
	w.awaitSlowHandover(slow, "cpu")
}
