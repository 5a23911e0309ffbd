package e2e_test

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/gobuild"
	"github.com/logd-io/logd/internal/testutil/suite"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// bin is the folder with the programs under test, which are built once. If the tests run with the race detector, so do
// the programs, and a race in a program fails the test that triggered it.
var bin string

// binVariable is the environment variable that names a folder with programs that are built already.
const binVariable = "LOGD_TEST_BIN"

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) == "curl" { // stand in for curl in a runbook if this machine has none
		os.Exit(curl(os.Args[1:]))
	}
	flag.Parse()
	setDefault("test.parallel", strconv.Itoa(testsAtOnce()))
	bin = os.Getenv(binVariable)
	if bin != "" {
		os.Exit(m.Run())
	}
	os.Exit(gobuild.Suite{M: m, Build: func(dir string) error {
		bin = dir
		args := []string{"./test/e2e/testdata/consumer"}
		if testutil.Race {
			args = slices.Insert(args, 0, "-race")
		}
		return gobuild.Programs(bin, args...)
	}}.Run())
}

// testsAtOnce bounds the clusters that run at once. It exceeds the number of cores because a cluster mostly waits.
// An idle cluster still takes up to a tenth of a core. The upper limit is for the disk, which all clusters share.
func testsAtOnce() int {
	perCore := 4
	if testutil.Race || !suite.IsChosen("e2e") { // in make test and make test-all, other packages are tested meanwhile
		perCore = 2
	}
	return min(perCore*runtime.GOMAXPROCS(0), 24)
}

// setDefault sets a flag of go test, unless the command line has.
func setDefault(name, value string) {
	isSet := false
	flag.Visit(func(f *flag.Flag) { isSet = isSet || f.Name == name })
	if !isSet {
		if err := flag.Set(name, value); err != nil {
			panic(err)
		}
	}
}

// curl fetches the URL that ends the command line and prints the body, as the real curl does with -s or -sf.
func curl(args []string) int {
	url := args[len(args)-1]
	if !strings.Contains(url, "://") {
		url = "http://" + url
	}
	resp, err := http.Get(url) //nolint:noctx // its own process
	if err == nil {
		if resp.StatusCode >= 400 && args[0] == "-sf" {
			return 22
		}
		_, err = io.Copy(os.Stdout, resp.Body)
		err = errors.Join(err, resp.Body.Close())
	}
	if err != nil {
		return 7
	}
	return 0
}

// waitTimeout is how long anything may take before a test gives up. No test asserts a time, so this only ends a
// wait that hangs.
const waitTimeout = 90 * time.Second

// world is a running cluster with one proxy.
type world struct {
	*harness.Cluster
	t     *testing.T
	ctx   context.Context
	proxy *harness.Proxy
}

func start(t *testing.T) *world {
	t.Helper()
	w := prepare(t, nil)
	w.up()
	return w
}

// in returns the same cluster for the subtest t, so that a failure ends the subtest and not its parent.
func (w *world) in(t *testing.T) *world {
	sub := *w
	sub.t = t
	return &sub
}

// up starts every process that is not running, and waits until all can serve.
func (w *world) up() {
	w.t.Helper()
	require.NoError(w.t, w.Start())
	require.NoError(w.t, w.Ready(w.ctx))
}

// prepare makes a cluster and a proxy, and starts nothing.
func prepare(t *testing.T, hosts *harness.Hosts, tweaks ...func(*harness.Options)) *world {
	t.Helper()
	return prepareFor(t, hosts, 8*time.Minute, tweaks...)
}

// prepareFor is like prepare, with the given time limit for the test.
func prepareFor(t *testing.T, hosts *harness.Hosts, limit time.Duration, tweaks ...func(*harness.Options)) *world {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), limit, errors.New("the test took too long"))
	t.Cleanup(cancel)
	// With the default heartbeat, a busy machine is enough to cause elections. With the default hold timeout, a test
	// that accepts no error would assert the speed of a failover.
	opt := harness.Options{Bin: bin, Dir: t.TempDir(), Heartbeat: time.Second, Hold: time.Minute, Hosts: hosts}
	for _, tweak := range tweaks {
		tweak(&opt)
	}
	c, err := harness.New(opt)
	require.NoError(t, err)
	proxy, err := c.AddProxy("")
	require.NoError(t, err)
	w := &world{Cluster: c, t: t, ctx: ctx, proxy: proxy}
	t.Cleanup(func() {
		require.NoError(t, c.Close())
		if t.Failed() {
			for _, n := range c.Nodes {
				t.Logf("the end of %s's log:\n%s", n.Name, n.Tail(40))
			}
			for _, p := range c.Proxy {
				t.Logf("the end of %s's log:\n%s", p.Name, p.Tail(40))
			}
		}
		for _, n := range c.Nodes {
			requireNoRace(t, n.Process)
		}
		for _, p := range c.Proxy {
			requireNoRace(t, p.Process)
		}
	})
	return w
}

// requireNoRace fails the test if a process's output reports a data race, a panic or a fatal error.
func requireNoRace(t *testing.T, p *harness.Process) {
	t.Helper()
	f, err := os.Open(p.Log)
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	require.NoError(t, err)
	defer f.Close()
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		for _, bad := range []string{"DATA RACE", "panic:", "fatal error:"} {
			if strings.Contains(lines.Text(), bad) {
				t.Fatalf("%s: %s; the end of its output:\n%s", p.Name, lines.Text(), p.Tail(100))
			}
		}
	}
	require.NoError(t, lines.Err())
}

// naive returns a connection that knows only the proxy's address.
func (w *world) naive() *grpc.ClientConn {
	return w.naiveTo(w.proxy)
}

// dial returns a direct connection to a node.
func (w *world) dial(cert string, n *harness.Node) *grpc.ClientConn {
	return w.closeOnCleanup(w.Dial(cert, n))
}

// closeOnCleanup returns conn and closes it at the end of the test. It ends the test if err is not nil.
func (w *world) closeOnCleanup(conn *grpc.ClientConn, err error) *grpc.ClientConn {
	w.t.Helper()
	require.NoError(w.t, err)
	w.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func (w *world) leader() *harness.Node {
	w.t.Helper()
	ctx, cancel := context.WithTimeoutCause(w.ctx, waitTimeout, errors.New("no leader for too long"))
	defer cancel()
	n, err := w.Leader(ctx)
	require.NoError(w.t, err)
	return n
}

func (w *world) follower() *harness.Node {
	w.t.Helper()
	leader := w.leader()
	for _, n := range w.Nodes {
		if n != leader && n.IsRunning() {
			return n
		}
	}
	w.t.Fatal("no follower runs")
	return nil
}

func (w *world) until(what string, ok func() error) {
	w.t.Helper()
	require.NoError(w.t, harness.Within(w.ctx, waitTimeout, what, ok))
}

// logs waits until p's log has a line that matches pattern. A process's actions may be visible before it logs them.
func (w *world) logs(p *harness.Process, pattern string) {
	w.t.Helper()
	line := regexp.MustCompile(pattern)
	w.until(fmt.Sprintf("the log of %s has %s", p.Name, pattern), func() error {
		text, err := os.ReadFile(p.Log)
		if err == nil && !line.Match(text) {
			err = errors.New("no such line")
		}
		return err
	})
}

// load starts naive producers and a naive tail on the proxy.
func (w *world) load() *traffic { return w.loadOf(w.proxy, "") }

// loadOf starts naive producers of those topics, and a naive tail of the first, on p. It creates the
// named topics.
func (w *world) loadOf(p *harness.Proxy, topics ...string) *traffic {
	w.createTopics(topics...)
	tr := &traffic{w: w, Load: &harness.Load{Producers: 16, Topics: topics}, ended: make(chan struct{}), tailErr: make(chan error, 1)}
	tr.Text = []string{strings.Repeat("x", 100)} // so that few records fill a small segment
	tr.Pace = tr.pace
	conns := []grpc.ClientConnInterface{w.naiveTo(p), w.naiveTo(p), w.naiveTo(p), w.naiveTo(p)}
	tailConn := harness.InTopic(w.naiveTo(p), topics[0])
	ctx, cancel := context.WithCancel(w.ctx)
	go func() { // joined by finish or the cleanup
		defer close(tr.ended)
		tr.Run(ctx, conns...)
	}()
	tailDone := make(chan struct{})
	go func() { // joined by the cleanup
		defer close(tailDone)
		tr.tailErr <- harness.Tail(ctx, tailConn, 0, func(rec *logv1.Record) bool {
			tr.tailNext.Store(rec.GetOffset() + 1)
			return true
		})
	}()
	w.t.Cleanup(func() { cancel(); <-tr.ended; <-tailDone })
	return tr
}

// nextOffset returns the log's next offset, so all earlier acknowledged records are below it. It uses a linearizable read,
// because a new leader, or a deposed one that has not yet heard of its successor, may otherwise report a lower offset.
// cert must name a client that may consume.
func (w *world) nextOffset(cert string) uint64 {
	w.t.Helper()
	return w.topicNextOffset(cert, "")
}

// topicNextOffset is like nextOffset for one topic. As in harness.InTopic, "" means the unnamed log.
func (w *world) topicNextOffset(cert, topic string) (next uint64) {
	w.t.Helper()
	require.NoError(w.t, w.askAny(w.ctx, cert, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		next, err = harness.NextOffset(ctx, harness.InTopic(conn, topic))
		return err
	}))
	return next
}

// askAny calls the running nodes in turn until a call succeeds. Any goroutine may use it.
func (w *world) askAny(ctx context.Context, cert string, call func(context.Context, grpc.ClientConnInterface) error) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	ask := func(n *harness.Node) error {
		if !n.IsRunning() {
			return errors.New("the node is not running")
		}
		conn, err := w.Dial(cert, n)
		if err != nil {
			return err
		}
		defer conn.Close()
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		return call(ctx, conn)
	}
	return harness.Until(ctx, func() (all error) {
		for _, n := range w.Nodes {
			err := ask(n)
			if err == nil {
				return nil
			}
			all = errors.Join(all, fmt.Errorf("%s: %w", n.Name, err))
		}
		return all
	})
}

// stats returns a node's stats, and waits for it to answer.
func (w *world) stats(n *harness.Node) (st *nodev1.StatsResponse) {
	w.t.Helper()
	w.until("stats of "+n.Name, func() (err error) {
		st, err = w.Stats(w.ctx, n)
		return err
	})
	return st
}
