package daemon_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/daemon"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/cli/clitest"
	"github.com/logd-io/logd/internal/testutil"
)

// manager is a service manager's end of the notification socket.
type manager struct {
	*clitest.NotifySocket
	t *testing.T
}

func newManager(t *testing.T, socket string) *manager {
	t.Helper()
	if runtime.GOOS != "linux" { // macOS lacks abstract sockets and systemd's clock, and has smaller datagrams
		t.Skip("systemd runs only on Linux")
	}
	return &manager{clitest.ListenNotify(t, socket), t}
}

func (m *manager) env(more ...string) cli.Env {
	return cli.Env{Stdout: io.Discard, Stderr: io.Discard, Environ: append(more, "NOTIFY_SOCKET="+m.Path)}
}

// next returns the next message as a map from variable names to values.
func (m *manager) next() map[string]string {
	m.t.Helper()
	lines := m.Next(time.Minute)
	message := make(map[string]string)
	for _, line := range lines {
		name, value, ok := strings.Cut(line, "=")
		require.True(m.t, ok, "%q", lines)
		require.NotContains(m.t, message, name)
		message[name] = value
	}
	return message
}

// fakeProcess is a process whose readiness the test sets.
type fakeProcess struct {
	process
	changed chan struct{}
	stop    chan struct{} // closed: Run may return

	mu      sync.Mutex
	reasons []string
}

func newFakeProcess(reasons ...string) *fakeProcess {
	return &fakeProcess{changed: make(chan struct{}), stop: make(chan struct{}), reasons: reasons}
}

func (p *fakeProcess) NotReady() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reasons
}

func (p *fakeProcess) Follow(ctx context.Context, f func()) {
	for {
		f()
		select {
		case <-p.changed:
		case <-ctx.Done():
			return
		}
	}
}

func (p *fakeProcess) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		<-p.stop
	case <-p.stop:
	}
	return p.err
}

func (p *fakeProcess) setReasons(reasons ...string) {
	p.mu.Lock()
	p.reasons = reasons
	p.mu.Unlock()
	p.changed <- struct{}{}
}

// startService runs a service. It returns a function that cancels the service's context, and a channel that receives
// the result of Serve.
func startService(t *testing.T, env cli.Env, s daemon.Service) (end func(), ended <-chan error) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1) // 1: Serve's result
	go func() { done <- daemon.Serve(ctx, env, s) }()
	return cancel, done
}

func TestNotifyTheServiceManager(t *testing.T) {
	m := newManager(t, filepath.Join(testutil.SocketDir(t), "notify"))
	p := newFakeProcess("in no cluster yet: waiting for 3 nodes")
	end, ended := startService(t, m.env(), daemon.Service{Process: p, Reload: p.reload, DrainTimeout: 30 * time.Second})

	// The process counts as started once it listens, since the cluster may take long to form.
	require.Equal(t, map[string]string{"READY": "1", "STATUS": "in no cluster yet: waiting for 3 nodes"}, m.next())
	// A status can contain text from other processes, which must not become a message of its own.
	p.setReasons("refused:\nMAINPID=1", "and more")
	require.Equal(t, map[string]string{"STATUS": "refused: MAINPID=1; and more"}, m.next())
	p.setReasons("refused:\nMAINPID=1", "and more") // an unchanged status is not sent again
	p.setReasons()
	require.Equal(t, map[string]string{"STATUS": "ready"}, m.next())

	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGHUP))
	message := m.next()
	require.Equal(t, "1", message["RELOADING"])
	usec, err := strconv.ParseInt(message["MONOTONIC_USEC"], 10, 64)
	require.NoError(t, err)
	require.Positive(t, usec)
	require.Len(t, message, 2)
	require.Equal(t, map[string]string{"READY": "1", "STATUS": "ready"}, m.next())
	require.EqualValues(t, 1, p.reloaded.Load(), "READY is sent after the reload, not before")

	end()
	require.Equal(t, map[string]string{"STOPPING": "1", "STATUS": "draining", "EXTEND_TIMEOUT_USEC": "45000000"}, m.next())
	p.setReasons("draining") // no status is sent after STOPPING
	close(p.stop)
	require.NoError(t, <-ended)
	conn, err := net.Dial("unixgram", m.Path)
	require.NoError(t, err)
	defer conn.Close()
	_, err = conn.Write([]byte("LAST=1"))
	require.NoError(t, err)
	require.Equal(t, map[string]string{"LAST": "1"}, m.next(), "nothing is sent after STOPPING")
}

func TestNotifyDelaysReadyUntilTheProcessCanServe(t *testing.T) {
	m := newManager(t, "@logd-test-"+strconv.Itoa(os.Getpid())) // an abstract socket
	p := newFakeProcess("no node has been found")
	_, ended := startService(t, m.env(), daemon.Service{Process: p, Reload: p.reload, StartedWhenReady: true})
	require.Equal(t, map[string]string{"STATUS": "no node has been found"}, m.next())

	// A reload before READY is not reported.
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGHUP))
	require.Eventually(t, func() bool { return p.reloaded.Load() == 1 }, time.Minute, 10*time.Millisecond)
	p.setReasons()
	require.Equal(t, map[string]string{"READY": "1", "STATUS": "ready"}, m.next())
	p.setReasons("no node can be written to or read from")
	require.Equal(t, map[string]string{"STATUS": "no node can be written to or read from"}, m.next(), "READY is sent only once")

	p.err = errors.New("listener: it broke\nREADY=1")
	close(p.stop)
	require.Equal(t, map[string]string{"STOPPING": "1", "STATUS": "listener: it broke READY=1", "EXTEND_TIMEOUT_USEC": "15000000"}, m.next())
	require.ErrorIs(t, <-ended, p.err)
}

func TestNotifyWhileOpening(t *testing.T) {
	m := newManager(t, filepath.Join(testutil.SocketDir(t), "notify"))
	stop := daemon.ExtendStartTimeout(m.env(), "reading the log")
	require.Equal(t, map[string]string{"STATUS": "reading the log", "EXTEND_TIMEOUT_USEC": "30000000"}, m.next())
	stop()
}

func TestNotifyTheWatchdog(t *testing.T) {
	m := newManager(t, filepath.Join(testutil.SocketDir(t), "notify"))
	for _, pid := range []int{os.Getpid(), os.Getpid() + 1} {
		p := newFakeProcess()
		end, ended := startService(t, m.env("WATCHDOG_USEC=2000", "WATCHDOG_PID="+strconv.Itoa(pid)), daemon.Service{Process: p})
		require.Equal(t, "1", m.next()["READY"])
		if pid == os.Getpid() {
			require.Equal(t, map[string]string{"WATCHDOG": "1"}, m.next())
		}
		end()
		message := m.next()
		for message["WATCHDOG"] != "" {
			require.Equal(t, os.Getpid(), pid, "the process sent WATCHDOG although WATCHDOG_PID names another process")
			message = m.next()
		}
		require.Equal(t, "1", message["STOPPING"])
		close(p.stop)
		require.NoError(t, <-ended)
	}
}

// The process runs even if the service manager is gone or of an unknown kind.
func TestNotifyToleratesAMissingManager(t *testing.T) {
	for socket, wantWarnings := range map[string]int{filepath.Join(t.TempDir(), "gone"): 1, "vsock:2:1": 0, "": 0} {
		var errs testutil.Log
		env := cli.Env{Stdout: io.Discard, Stderr: &errs, Environ: []string{"NOTIFY_SOCKET=" + socket}}
		daemon.ExtendStartTimeout(env, "reading the log")()
		warnings := strings.Count(errs.String(), "Cannot notify the service manager")
		require.Equal(t, wantWarnings, warnings, socket)
		p := newFakeProcess()
		end, ended := startService(t, env, daemon.Service{Process: p})
		end()
		close(p.stop)
		require.NoError(t, <-ended)
		require.Equal(t, 2*wantWarnings, strings.Count(errs.String(), "Cannot notify the service manager"), "each notifier warns once")
	}
}
