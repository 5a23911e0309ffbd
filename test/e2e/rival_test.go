package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// When two processes have the same node id, the one on the copied data directory reports the conflict and exits. The
// original node continues.
func TestTwoProcessesWithOneID(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	requireCopyExits(startStable(t), bin)
}

// requireCopyExits starts a second logd on a copy of a follower's data directory, both while the follower runs and
// while it starts, and requires that the second logd exits. copyBin is the folder with that logd's binary.
func requireCopyExits(w *world, copyBin string) {
	t := w.t
	t.Helper()
	tr := w.load()
	tr.more(200)
	f := w.follower()
	id := w.stats(f).GetNodeId()
	w.stop(f)
	second := w.cloneNode(f, copyBin)
	start := func(p *harness.Process) {
		t.Helper()
		require.NoError(t, p.Start())
	}
	orders := []struct {
		when  string
		start func()
	}{
		{"the node runs", func() {
			start(f.Process)
			require.NoError(t, w.NodeReady(w.ctx, f))
			start(second)
		}},
		{"the node has just started", func() {
			start(f.Process)
			w.until("the node's admin port answers", func() error {
				_, err := harness.Get(w.ctx, "http://"+f.Admin+"/healthz")
				return err
			})
			start(second)
		}},
		{"both start", func() {
			start(f.Process)
			start(second)
		}},
		{"the copy starts again while the node is away", func() {
			start(second)
			w.until("the copy looks for the node", func() error {
				if text := second.Tail(40); !strings.Contains(text, "looking for it first") || !strings.Contains(text, "for=30s") {
					return errors.New(text)
				}
				return nil
			})
			start(f.Process)
		}},
	}
	if copyBin != bin { // an old program does not look for another process
		orders = orders[:1]
	}
	w.requireRaftUnchanged(func() {
		for _, order := range orders {
			if f.IsRunning() {
				w.stop(f)
			}
			order.start()
			w.requireNameConflict(second, id, order.when)
			require.True(t, f.IsRunning(), order.when)
			require.NoError(t, w.NodeReady(w.ctx, f), order.when)
			w.awaitGossip(f, id, "alive")
			tr.more(50)
		}
	})
	tr.finish()
}

const cloneHost = 210

// cloneNode copies the data directory of f, which must not be running. It returns a process that runs logd on the copy,
// at another address. The parameter programs is the folder with the logd binary.
func (w *world) cloneNode(f *harness.Node, programs string) *harness.Process {
	t := w.t
	t.Helper()
	testutil.NeedLoopback(t, "127.0.0.2")
	host, dir := w.Host(cloneHost), filepath.Join(t.TempDir(), "copy")
	require.NoError(t, os.CopyFS(dir, os.DirFS(f.DataDir)))
	text := strings.NewReplacer(
		fmt.Sprintf("%q", f.DataDir), fmt.Sprintf("%q", dir),
		fmt.Sprintf("bind_addr        = %q", hostOf(t, f.RPC)), fmt.Sprintf("bind_addr        = %q", host),
	).Replace(testutil.ReadFile(t, f.Config))
	require.Contains(t, text, host)
	conf := filepath.Join(t.TempDir(), "copy.hcl")
	require.NoError(t, os.WriteFile(conf, []byte(text), 0o600))
	second := &harness.Process{
		Name: "copy", Path: filepath.Join(programs, "logd"), Args: []string{"agent", "-config", conf},
		Log: filepath.Join(t.TempDir(), "copy.log"),
	}
	t.Cleanup(func() {
		if second.IsRunning() {
			require.NoError(t, second.Kill())
		}
		requireNoRace(t, second)
	})
	return second
}

// requireNameConflict requires that the second process exits and reports a name conflict for the node id.
func (w *world) requireNameConflict(second *harness.Process, id, when string) {
	w.t.Helper()
	ctx, cancel := w.withTimeout(waitTimeout)
	defer cancel()
	code, err := second.Wait(ctx)
	require.NoError(w.t, err, "%s: %s", when, second.Tail(40))
	require.Equal(w.t, 1, code, when)
	require.Contains(w.t, second.Tail(20), "name conflict", when)
	require.Contains(w.t, second.Tail(20), id, when)
	requireNoRace(w.t, second)
	require.NoError(w.t, os.Remove(second.Log)) // the next run gets a new log
}
