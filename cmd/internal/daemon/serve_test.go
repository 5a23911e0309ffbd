package daemon_test

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/logd-io/logd/cmd/internal/daemon"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// process runs until it is told to stop.
type process struct {
	closed   int
	reloaded atomic.Int32
	err      error
}

func (p *process) reload() error {
	p.reloaded.Add(1)
	return errors.New("ports.rpc: a restart is needed")
}

func (p *process) Run(ctx context.Context) error {
	<-ctx.Done()
	return p.err
}

func (p *process) Close() error {
	p.closed++
	return nil
}

func TestServeRunsThenCloses(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var out, errs testutil.Log
	p := &process{err: errors.New("disk gone")}
	done := make(chan error, 1) // 1: Serve's result
	go func() {
		done <- daemon.Serve(ctx, cli.Env{Stdout: &out, Stderr: &errs}, daemon.Service{Title: "prog agent running!", Facts: []cli.Fact{{Name: "Node ID", Value: "n1"}}, Process: p, Reload: p.reload})
	}()
	require.Eventually(t, func() bool { return strings.Contains(out.String(), "Node ID: n1\n") }, time.Minute, 10*time.Millisecond)
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGHUP))
	require.Eventually(t, func() bool { return strings.Contains(errs.String(), "Nothing was changed: ports.rpc") }, time.Minute, 10*time.Millisecond)
	cancel()
	require.ErrorContains(t, <-done, "disk gone")
	require.Equal(t, 1, p.closed)
	require.Eventually(t, func() bool { return strings.Contains(errs.String(), "Draining") }, time.Minute, 10*time.Millisecond)
}

func TestAHangupDuringTheStartIsAReload(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var out, errs testutil.Log
	require.NoError(t, daemon.RunAgent(ctx, cli.Env{Stdout: &out, Stderr: &errs}, func() (daemon.Service, error) {
		arrived := make(chan os.Signal, 1)
		signal.Notify(arrived, syscall.SIGHUP)
		defer signal.Stop(arrived)
		require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGHUP))
		<-arrived
		return daemon.Service{Process: &process{}, Reload: func() error { cancel(); return nil }}, nil
	}))
}
