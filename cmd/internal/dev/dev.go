// Package dev is logd dev: it runs a cluster and a proxy in one process, and lets the user kill and revive the nodes.
package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/sample"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/proxy"
)

// readyTimeout is how long a cluster on one machine may take to elect a leader.
const readyTimeout = time.Minute

// Options describes the cluster.
type Options struct {
	devcluster.Options
	WithSample bool
	// WriteIntro tells the user how to reach the cluster, once it serves. dir is Dir as an absolute path, or empty.
	WriteIntro func(w io.Writer, c *devcluster.Cluster, dir string) error
}

// Run runs the cluster until ctx ends or the user quits.
func Run(ctx context.Context, env cli.Env, opt Options) (err error) {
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
	c, err := devcluster.Start(opt.Options)
	if errors.Is(err, syscall.EADDRINUSE) && !errors.Is(err, proxy.ErrKafkaListen) {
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
	ready, cancel := context.WithTimeout(ctx, readyTimeout)
	err = proxy.WaitReady(ready)
	cancel()
	switch {
	case ctx.Err() != nil:
		return nil // interrupted during the start
	case err != nil:
		return explainUnready(c, err)
	}
	if opt.WithSample {
		stop, err := startSample(ctx, c.Proxy())
		if err != nil {
			return fmt.Errorf("-sample: %w", err)
		}
		defer stop()
	}
	if err := opt.WriteIntro(env.Stdout, c, opt.Dir); err != nil {
		return err
	}
	keys, restore, err := openKeyboard(env)
	if err != nil {
		return err
	}
	defer restore()
	d := &Console{Out: env.Stdout, Cluster: c}
	return d.Run(ctx, keys)
}

// startSample fills the cluster with sample data, and keeps it changing until stop is called.
func startSample(ctx context.Context, proxy string) (stop func(), err error) {
	c, err := client.Dial(proxy, nil)
	if err != nil {
		return nil, err
	}
	// A signal does not interrupt Fill, since the next start would refuse a half-filled directory.
	filling, cancelFill := context.WithTimeout(context.WithoutCancel(ctx), readyTimeout)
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

// explainUnready adds the reason of the first node that is not ready. Its log is not shown, and the proxy does not know it.
func explainUnready(c *devcluster.Cluster, err error) error {
	for _, n := range c.Nodes() {
		if a := n.Agent(); a != nil {
			if reasons := a.NotReady(); len(reasons) > 0 {
				return fmt.Errorf("%w; %s is not ready: %s", err, n.Name, reasons[0])
			}
		}
	}
	return err
}
