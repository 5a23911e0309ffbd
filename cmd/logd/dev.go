package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/sample"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/replica/election"
	"github.com/logd-io/logd/pkg/telemetry"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func devCommand(build telemetry.Build) cli.Command {
	return cli.Command{
		Name:        "dev",
		LongRunning: true,
		Synopsis:    "Run a cluster and a proxy in one process",
		Long: `Runs three nodes and a proxy, with new certificates and a new policy (policy.csv in
-data-dir). On a terminal, you can press keys to kill the leader and to revive it.
Otherwise the command runs until SIGTERM.

The proxy serves the web console at /ui/. To have something to look at, -sample adds the topics,
cursors and queues of an invented web shop. It fills a -data-dir only once.

Node i uses 127.0.0.i with the default ports, and the proxy 127.0.0.1:8410. On systems
without 127.0.0.2, -port-base puts all of them on 127.0.0.1.`,
		Examples: `dev
dev -sample
dev -nodes 5 -data-dir ./dev`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			// A busy laptop, or one that wakes up, should not cause an election.
			opt := devcluster.Options{Version: build.Version, Heartbeat: time.Second}
			fs.StringVar(&opt.Dir, "data-dir", "", "`directory` for data and certificates. Default: a new one, removed at the end")
			fs.IntVar(&opt.Nodes, "nodes", 3, "`number` of nodes. Default: 3")
			fs.IntVar(&opt.PortBase, "port-base", 0, "first `port` on 127.0.0.1; the proxy and each node use ten ports")
			withSample := fs.Bool("sample", false, "add sample data, and keep producing and consuming a few records a second")
			level := fs.String("log-level", "off", "`trace|debug|info|warn|error|off`. Default: off, since killing nodes causes many lines")
			return func(ctx context.Context, _ []string) error {
				if opt.Nodes < 1 {
					return cli.Usagef("-nodes %d: use at least 1", opt.Nodes)
				}
				// The command also ends, and cleans up, when its terminal is closed.
				ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP)
				defer stop()
				if env.Interactive {
					// A raw terminal needs a carriage return to go to the start of the line.
					env.Stdout = crlfWriter{env.Stdout}
					env.Stderr = crlfWriter{env.Stderr}
				}
				logger, err := telemetry.NewLogger(telemetry.LogOptions{Name: "dev", Level: *level, Format: "text", Output: env.Stderr})
				if err != nil {
					return &cli.UsageError{Err: err}
				}
				opt.Logger = logger
				return dev(ctx, env, opt, *withSample)
			}
		},
	}
}

// devReadyTimeout is how long a cluster on one machine may take to elect a leader.
const devReadyTimeout = time.Minute

func dev(ctx context.Context, env cli.Env, opt devcluster.Options, withSample bool) (err error) {
	if opt.Dir != "" { // users run the commands below in other terminals, from any directory
		opt.Dir, err = filepath.Abs(opt.Dir)
		if err != nil {
			return err
		}
		if n := countNodeDirs(opt.Dir); n > opt.Nodes {
			fmt.Fprintf(env.Stderr, "Warning: %s has the data of %d nodes, and a leader needs a majority of them: use -nodes %[2]d\n", opt.Dir, n)
		}
	}
	fmt.Fprintf(env.Stdout, "==> Starting %d nodes and a proxy\n", opt.Nodes)
	c, err := devcluster.Start(opt)
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%w. Is logd serve or another logd dev running? -port-base chooses other ports", err)
	}
	if err != nil {
		return err
	}
	defer func() {
		cli.ResetSignals() // a key press or a closed terminal may have caused the stop, and not SIGINT or SIGTERM
		fmt.Fprintln(env.Stdout, "==> Stopping; another signal ends it at once")
		err = errors.Join(err, c.Close())
	}()
	proxy, err := cli.NewAdmin(c.ProxyAdmin())
	if err != nil {
		return err
	}
	ready, cancel := context.WithTimeout(ctx, devReadyTimeout)
	err = proxy.WaitReady(ready)
	cancel()
	switch {
	case ctx.Err() != nil:
		return nil // interrupted during the start
	case err != nil:
		return err
	}
	if withSample {
		stop, err := startSample(ctx, c.Proxy())
		if err != nil {
			return fmt.Errorf("-sample: %w", err)
		}
		defer stop()
	}
	if err := writeDevIntro(env.Stdout, c, opt.Dir); err != nil {
		return err
	}
	keys, restore, err := openKeyboard(env)
	if err != nil {
		return err
	}
	defer restore()
	d := &console{out: env.Stdout, cluster: c}
	return d.run(ctx, keys)
}

// startSample fills the cluster with sample data, and keeps it changing until stop is called.
func startSample(ctx context.Context, proxy string) (stop func(), err error) {
	c, err := client.Dial(proxy, nil)
	if err != nil {
		return nil, err
	}
	// A signal does not interrupt Fill, since the next start would refuse a half-filled directory.
	filling, cancelFill := context.WithTimeout(context.WithoutCancel(ctx), devReadyTimeout)
	defer cancelFill()
	if err := sample.Fill(filling, c); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { _ = sample.Run(ctx, c) }) // it returns only when ctx ends
	return func() {
		cancel()
		running.Wait()
		_ = c.Close()
	}, nil
}

// countNodeDirs returns how many nodes have data in dir.
func countNodeDirs(dir string) (n int) {
	for {
		if _, err := os.Stat(filepath.Join(dir, fmt.Sprintf("node%d", n+1))); err != nil {
			return n
		}
		n++
	}
}

// writeDevIntro prints the cluster's addresses and example commands.
func writeDevIntro(w io.Writer, c *devcluster.Cluster, dir string) error {
	facts := []cli.Fact{
		{Name: "Proxy", Value: c.Proxy() + " (plaintext, for clients)"},
		{Name: "Console", Value: "http://" + c.Proxy() + "/ui/"},
		{Name: "Proxy admin", Value: "http://" + c.ProxyAdmin()},
	}
	for _, n := range c.Nodes() {
		facts = append(facts, cli.Fact{Name: n.Name, Value: n.Addr() + " (mTLS)"})
	}
	if dir != "" {
		facts = append(facts, cli.Fact{Name: "Data", Value: dir})
	}
	if err := cli.WriteFacts(w, "logd dev running!", facts); err != nil {
		return err
	}
	address := ""
	if c.Proxy() != cli.Sidecar {
		address = " -address " + c.Proxy()
	}
	adminFlag := ""
	if at := c.Nodes()[0].Agent().AdminAddr(); at != defaultAdminAddr {
		adminFlag = " -admin " + at
	}
	admin := c.Files(tlsconf.RoleAdmin)
	_, err := fmt.Fprintf(w, `
  echo hello | logd produce%[1]s
  logd consume%[1]s -follow -from earliest
  curl -d hello http://%[2]s/v1/topics/default/records
  grpcurl -plaintext -d '{"record": {"value": "aGVsbG8="}}' %[2]s log.v1.Log/Produce
  grpcurl -plaintext -d '{"offset": 0}' %[2]s log.v1.Log/Consume
  curl http://%[3]s/readyz
  logd members%[8]s
  logd operator raft list-peers -address %[4]s -ca-cert %[5]s -cert %[6]s -key %[7]s

`, address, c.Proxy(), c.ProxyAdmin(), c.Nodes()[0].Addr(), cli.ShellQuote(admin.CA), cli.ShellQuote(admin.Cert), cli.ShellQuote(admin.Key), adminFlag)
	return err
}

// openKeyboard returns the keys that are pressed on a terminal. Without a terminal, keys is nil.
func openKeyboard(env cli.Env) (keys <-chan byte, restore func(), err error) {
	stdin, ok := env.Stdin.(*os.File)
	if !env.Interactive || !ok {
		return nil, func() {}, nil
	}
	fd := int(stdin.Fd())
	state, err := term.MakeRaw(fd)
	if err != nil {
		return nil, nil, fmt.Errorf("terminal: %w", err)
	}
	return readKeys(stdin), func() { _ = term.Restore(fd, state) }, nil
}

// readKeys starts a goroutine that sends each byte of r to the returned channel until the input ends. The caller does
// not wait for the goroutine, since a read from a terminal cannot be interrupted; it ends with the process.
func readKeys(r io.Reader) <-chan byte {
	keys := make(chan byte) // unbuffered: a key is read after the one before it was handled
	go func() {
		defer close(keys)
		b := make([]byte, 1)
		for {
			n, err := r.Read(b)
			if n == 1 {
				keys <- b[0]
			}
			if err != nil {
				return
			}
		}
	}()
	return keys
}

// crlfWriter writes a carriage return before each line feed.
type crlfWriter struct{ w io.Writer }

func (r crlfWriter) Write(p []byte) (int, error) {
	if _, err := r.w.Write(bytes.ReplaceAll(p, []byte("\n"), []byte("\r\n"))); err != nil {
		return 0, err
	}
	return len(p), nil
}

const keysHelp = "k kill the leader   r revive and reconnect   p partition the leader   q quit"

// console handles key presses: it kills, partitions and revives nodes of the cluster.
type console struct {
	out     io.Writer
	cluster *devcluster.Cluster
}

const (
	ctrlC = 3
	ctrlD = 4
)

// run blocks until q is pressed or ctx ends. Without keys it waits for ctx.
func (d *console) run(ctx context.Context, keys <-chan byte) error {
	if keys != nil {
		fmt.Fprintln(d.out, keysHelp)
	}
	for {
		select {
		case key, ok := <-keys:
			if !ok {
				keys = nil // the terminal is gone; a signal will follow
				continue
			}
			switch key {
			case 'k':
				d.kill()
			case 'r':
				d.revive()
			case 'p':
				d.partition()
			case 'q', ctrlC, ctrlD:
				return nil
			default:
				fmt.Fprintln(d.out, keysHelp)
			}
		case err := <-d.cluster.Failed():
			fmt.Fprintf(d.out, "==> %v\n", err)
		case <-ctx.Done():
			return nil
		}
	}
}

func (d *console) kill() {
	leader := d.cluster.Leader()
	if leader == nil {
		fmt.Fprintln(d.out, "==> There is no leader to kill: press r to revive the nodes")
		return
	}
	if err := leader.Kill(); err != nil {
		fmt.Fprintf(d.out, "==> Killing %s: %v\n", leader.Name, err)
		return
	}
	fmt.Fprintf(d.out, "==> Killed %s, which led; %s\n", leader.Name, d.quorumStatus())
}

func (d *console) partition() {
	leader := d.cluster.Leader()
	if leader == nil {
		fmt.Fprintln(d.out, "==> There is no leader to cut off: press r to reconnect the nodes")
		return
	}
	leader.Partition()
	fmt.Fprintf(d.out, "==> Cut %s, which led, off from the others; %s\n", leader.Name, d.quorumStatus())
}

func (d *console) revive() {
	for _, n := range d.cluster.Nodes() {
		if n.Partitioned() {
			n.Heal()
			fmt.Fprintf(d.out, "==> Reconnected %s\n", n.Name)
		}
		if n.Running() {
			continue
		}
		if err := n.Revive(); err != nil {
			fmt.Fprintf(d.out, "==> Reviving %s: %v\n", n.Name, err)
			continue
		}
		fmt.Fprintf(d.out, "==> Revived %s\n", n.Name)
	}
	fmt.Fprintf(d.out, "==> %s\n", d.quorumStatus())
}

// quorumStatus returns a text that says how many nodes are running and connected, and whether they are a majority.
func (d *console) quorumStatus() string {
	var up []string
	for _, n := range d.cluster.Nodes() {
		if n.Running() && !n.Partitioned() {
			up = append(up, n.Name)
		}
	}
	text := fmt.Sprintf("%d of %d nodes are up", len(up), len(d.cluster.Nodes()))
	if len(up) < election.Quorum(len(d.cluster.Nodes())) {
		return text + ", which is not a majority: produces are held, then fail"
	}
	return text + " (" + strings.Join(up, ", ") + ")"
}
