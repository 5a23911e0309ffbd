package cli_test

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/cli/clitest"
	"github.com/logd-io/logd/internal/testutil"
)

// manager is a service manager's end of the notification socket.
type manager struct {
	*clitest.NotifySocket
	t *testing.T
}

func newManager(t *testing.T, socket string) *manager {
	t.Helper()
	return &manager{clitest.ListenNotify(t, socket), t}
}

func (m *manager) env(more ...string) cli.Env {
	return cli.Env{Stdout: io.Discard, Stderr: io.Discard, Environ: append(more, "NOTIFY_SOCKET="+m.Path)}
}

// next returns the next message as a map from variable names to values.
func (m *manager) next() map[string]string {
	m.t.Helper()
	lines := m.Next(time.Minute)
	said := make(map[string]string)
	for _, line := range lines {
		name, value, ok := strings.Cut(line, "=")
		require.True(m.t, ok, "%q", lines)
		require.NotContains(m.t, said, name)
		said[name] = value
	}
	return said
}

// fakeProcess is a process whose readiness the test sets.
type fakeProcess struct {
	process
	changed chan struct{}
	stop    chan struct{} // closed: Run may return

	mu      sync.Mutex
	reasons []string
}

func newReadinessReporter(reasons ...string) *fakeProcess {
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

func (p *fakeProcess) stands(reasons ...string) {
	p.mu.Lock()
	p.reasons = reasons
	p.mu.Unlock()
	p.changed <- struct{}{}
}

// served runs a service. It returns a function that cancels the service's context, and a channel that receives the
// result of Serve.
func served(t *testing.T, env cli.Env, s cli.Service) (end func(), ended <-chan error) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1) // 1: Serve's result
	go func() { done <- cli.Serve(ctx, env, s) }()
	return cancel, done
}

func TestNotifyTheServiceManager(t *testing.T) {
	m := newManager(t, filepath.Join(t.TempDir(), "notify"))
	p := newReadinessReporter("in no cluster yet: waiting for 3 nodes")
	end, ended := served(t, m.env(), cli.Service{Process: p, Reload: p.reload, DrainTimeout: 30 * time.Second})

	// The process counts as started once it listens, since the cluster may take long to form.
	require.Equal(t, map[string]string{"READY": "1", "STATUS": "in no cluster yet: waiting for 3 nodes"}, m.next())
	// A status can contain text from other processes, which must not become a message of its own.
	p.stands("refused:\nMAINPID=1", "and more")
	require.Equal(t, map[string]string{"STATUS": "refused: MAINPID=1; and more"}, m.next())
	p.stands("refused:\nMAINPID=1", "and more") // an unchanged status is not sent again
	p.stands()
	require.Equal(t, map[string]string{"STATUS": "ready"}, m.next())

	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGHUP))
	said := m.next()
	require.Equal(t, "1", said["RELOADING"])
	usec, err := strconv.ParseInt(said["MONOTONIC_USEC"], 10, 64)
	require.NoError(t, err)
	require.Positive(t, usec)
	require.Len(t, said, 2)
	require.Equal(t, map[string]string{"READY": "1", "STATUS": "ready"}, m.next())
	require.EqualValues(t, 1, p.reloaded.Load(), "READY is said after the reload, not before")

	end()
	require.Equal(t, map[string]string{"STOPPING": "1", "STATUS": "draining", "EXTEND_TIMEOUT_USEC": "45000000"}, m.next())
	p.stands("draining") // no status is sent after STOPPING
	close(p.stop)
	require.NoError(t, <-ended)
	conn, err := net.Dial("unixgram", m.Path)
	require.NoError(t, err)
	defer conn.Close()
	_, err = conn.Write([]byte("LAST=1"))
	require.NoError(t, err)
	require.Equal(t, map[string]string{"LAST": "1"}, m.next(), "nothing is said after STOPPING")
}

func TestNotifyOfAProcessThatOthersWaitFor(t *testing.T) {
	m := newManager(t, "@logd-test-"+strconv.Itoa(os.Getpid())) // an abstract socket
	p := newReadinessReporter("no node has been found")
	_, ended := served(t, m.env(), cli.Service{Process: p, Reload: p.reload, Useful: true})
	require.Equal(t, map[string]string{"STATUS": "no node has been found"}, m.next())

	// A reload before READY is not reported.
	require.NoError(t, syscall.Kill(os.Getpid(), syscall.SIGHUP))
	require.Eventually(t, func() bool { return p.reloaded.Load() == 1 }, time.Minute, 10*time.Millisecond)
	p.stands()
	require.Equal(t, map[string]string{"READY": "1", "STATUS": "ready"}, m.next())
	p.stands("no node can be written to or read from")
	require.Equal(t, map[string]string{"STATUS": "no node can be written to or read from"}, m.next(), "once started, always started")

	p.err = errors.New("listener: it broke\nREADY=1")
	close(p.stop)
	require.Equal(t, map[string]string{"STOPPING": "1", "STATUS": "listener: it broke READY=1", "EXTEND_TIMEOUT_USEC": "15000000"}, m.next())
	require.ErrorIs(t, <-ended, p.err)
}

func TestNotifyWhileOpening(t *testing.T) {
	m := newManager(t, filepath.Join(t.TempDir(), "notify"))
	opened := cli.Opening(m.env(), "reading the log")
	require.Equal(t, map[string]string{"STATUS": "reading the log", "EXTEND_TIMEOUT_USEC": "30000000"}, m.next())
	opened()
}

func TestNotifyTheWatchdog(t *testing.T) {
	m := newManager(t, filepath.Join(t.TempDir(), "notify"))
	for _, pid := range []int{os.Getpid(), os.Getpid() + 1} {
		p := newReadinessReporter()
		end, ended := served(t, m.env("WATCHDOG_USEC=2000", "WATCHDOG_PID="+strconv.Itoa(pid)), cli.Service{Process: p})
		require.Equal(t, "1", m.next()["READY"])
		if pid == os.Getpid() {
			require.Equal(t, map[string]string{"WATCHDOG": "1"}, m.next())
		}
		end()
		said := m.next()
		for said["WATCHDOG"] != "" {
			require.Equal(t, os.Getpid(), pid, "another process was meant")
			said = m.next()
		}
		require.Equal(t, "1", said["STOPPING"])
		close(p.stop)
		require.NoError(t, <-ended)
	}
}

// The process runs even if the service manager is gone or of an unknown kind.
func TestNotifyToleratesAMissingManager(t *testing.T) {
	for socket, complaints := range map[string]int{filepath.Join(t.TempDir(), "gone"): 1, "vsock:2:1": 0, "": 0} {
		var errs testutil.Log
		env := cli.Env{Stdout: io.Discard, Stderr: &errs, Environ: []string{"NOTIFY_SOCKET=" + socket}}
		cli.Opening(env, "reading the log")()
		complained := strings.Count(errs.String(), "Cannot notify the service manager")
		require.Equal(t, complaints, complained, socket)
		p := newReadinessReporter()
		end, ended := served(t, env, cli.Service{Process: p})
		end()
		close(p.stop)
		require.NoError(t, <-ended)
		require.Equal(t, 2*complaints, strings.Count(errs.String(), "Cannot notify the service manager"), "once a notifier")
	}
}
