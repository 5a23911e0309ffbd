package handlers

import (
	"context"
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/gobuild"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// patience bounds each wait.
const patience = 2 * time.Minute

var (
	libraries = flag.String("libraries", "", "the `folder` into which make test-handlers has installed the libraries of Python and Node")
	bin       string // has logd, logproxy and the handler in Go
)

func TestMain(m *testing.M) {
	if !suite.IsChosen("handlers") {
		os.Exit(m.Run()) // every test skips, so none needs the programs
	}
	os.Exit(gobuild.Suite{M: m, Build: func(dir string) error {
		bin = dir
		if err := gobuild.Run(gobuild.Command("golang", bin, ".")); err != nil {
			return err
		}
		return gobuild.Programs(bin)
	}}.Run())
}

// program is a handler that listens on 127.0.0.1, at the port in the variable PORT.
type program struct {
	name, scheme string
	argv, env    []string
}

func inGo() program {
	return program{name: "go", scheme: "http", argv: []string{filepath.Join(bin, "golang")}}
}

// forEachProgram runs a subtest for each handler. They run one after the other, since each keeps two cores busy.
func forEachProgram(t *testing.T, test func(*testing.T, program)) {
	t.Run("go", func(t *testing.T) { test(t, inGo()) })
	installed := func(path string) string { return filepath.Join(*libraries, path) }
	python := []string{"PYTHONDONTWRITEBYTECODE=1", "PYTHONPATH=" + installed("stubs")}
	for _, p := range []program{
		{name: "node", scheme: "http", argv: []string{"node", installed("node/handler.mjs")}},
		{name: "python", scheme: "http", env: python, argv: []string{
			installed("python/bin/functions-framework"), "--host", "127.0.0.1", "--source", "python/function.py", "--target", "bill",
		}},
		{name: "python-grpc", scheme: "grpc", env: python, argv: []string{installed("python/bin/python"), "python/servicer.py"}},
	} {
		t.Run(p.name, func(t *testing.T) {
			if *libraries == "" {
				t.Skip("make test-handlers runs this test")
			}
			test(t, p)
		})
	}
}

// handler is one instance of a program.
type handler struct {
	*harness.Process
	url string
}

// newHandler starts nothing yet.
func newHandler(t *testing.T, p program) *handler {
	t.Helper()
	addr := testutil.UnusedAddr(t)
	_, port, err := net.SplitHostPort(addr)
	require.NoError(t, err)
	h := &handler{url: p.scheme + "://" + addr, Process: &harness.Process{
		Name: "the handler at " + addr, Path: p.argv[0], Args: p.argv[1:], Env: append([]string{"PORT=" + port}, p.env...),
		Log: filepath.Join(t.TempDir(), "handler.log"),
	}}
	showLogOnFailure(t, h.Process)
	return h
}

// supervise starts the handler, and restarts it after each exit until the test ends.
func (h *handler) supervise(t *testing.T) {
	t.Helper()
	require.NoError(t, h.Start())
	var supervisor sync.WaitGroup
	supervisor.Go(func() {
		for {
			if _, err := h.Wait(t.Context()); err != nil || !assert.NoError(t, h.Start()) {
				return
			}
		}
	})
	t.Cleanup(func() {
		supervisor.Wait()
		if h.IsRunning() {
			_ = h.killGroup() // it may have ended meanwhile
		}
		_, _ = h.Wait(context.Background()) // only a context can make it fail
	})
}

// killGroup also kills the processes that the handler has started, such as gunicorn's worker.
func (h *handler) killGroup() error { return syscall.Kill(-h.PID(), syscall.SIGKILL) }

func showLogOnFailure(t testing.TB, p *harness.Process) {
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the end of the log of %s:\n%s", p.Name, p.Tail(30))
		}
	})
}

// startCluster runs three nodes, and a proxy without a deliver block. It returns a client of that proxy.
func startCluster(t testing.TB) (*harness.Cluster, *client.Client) {
	t.Helper()
	cluster, proxy, _, err := harness.Up(t.Context(), harness.Options{Bin: bin, Heartbeat: 500 * time.Millisecond})
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, cluster.Close()) })
	return cluster, dial(t, proxy.Addr)
}

func dial(t testing.TB, addr string, opts ...grpc.DialOption) *client.Client {
	t.Helper()
	c, err := client.Dial(addr, nil, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, c.Close()) })
	return c
}

// await repeats a check until it returns nil.
func await(t testing.TB, what string, check func() error) {
	t.Helper()
	require.NoError(t, harness.Within(t.Context(), patience, what, check))
}

const (
	concurrency = 8
	// maxAttempts is above the number of faults that one good job may meet.
	maxAttempts = 8
)

// block returns a deliver block for the queue billing of the topic orders.
func block(url string) string {
	return fmt.Sprintf(`
deliver "billing" {
  topic       = "orders"
  url         = %q
  concurrency = %d
  reply_topic = "invoices"
  queue {
    lease        = "2s"
    max_attempts = %d
    max_backoff  = "200ms"
  }
}
`, url, concurrency, maxAttempts)
}

// variables returns the settings of block as environment variables. prefix is LOGD or LOGPROXY.
func variables(prefix, url string) []string {
	prefix += "_DELIVER_BILLING_"
	return []string{
		prefix + "TOPIC=orders", prefix + "URL=" + url, fmt.Sprint(prefix, "CONCURRENCY=", concurrency), prefix + "REPLY_TOPIC=invoices",
		prefix + "QUEUE_LEASE=2s", prefix + "QUEUE_MAX_BACKOFF=200ms", fmt.Sprint(prefix, "QUEUE_MAX_ATTEMPTS=", maxAttempts),
	}
}
