// Command benchproxy measures the cost of a proxy between naive clients and a durable cluster of three real
// processes. It measures logproxy, nginx and haproxy, which all take plaintext on loopback and speak mTLS to a
// node. The baseline is the same clients connected directly to that node.
//
// The same code drives each of them in turn, with the same number of connections, on shared CPUs. After each
// measurement it counts the acknowledged records in the log and reads the last ones. One error fails the run. The
// command prints a line "GOAL <name> <figure> <target> ok|MISS" for each goal. For a future goal, the line begins with
// NEXT instead.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

// heartbeat is longer than the default, so that a busy machine does not change the leader during a run. It does
// not affect the measurements.
const heartbeat = time.Second

func main() {
	if len(os.Args) > 1 && os.Args[1] == tunnelCommand {
		fmt.Fprintln(os.Stderr, serveTunnel(context.Background(), os.Args[2:]))
		os.Exit(1)
	}
	b := bench{Settings: benchkit.Settings{Rounds: 5, Time: 2 * time.Second}}
	flag.StringVar(&b.bin, "bin", "bin", "folder with logd and logproxy")
	flag.StringVar(&b.peers, "peers", "bin/peers", "folder with nginx and haproxy")
	flag.StringVar(&b.old, "old", "bin/old", "folder with an older logproxy, for -only old")
	flag.IntVar(&b.conns, "conns", 8, "connections to each target")
	targets := flag.String("targets", strings.Join(allTargets, ","), "what to measure; direct is always measured")
	c := benchkit.Command{
		Name:     "benchproxy",
		About:    "Measures proxies in front of three durable nodes, all on this machine.",
		Settings: &b.Settings,
		Around: func(ctx context.Context, figures func(context.Context) error) error {
			b.targets = strings.Split(*targets, ",")
			for _, name := range b.targets {
				if !slices.Contains(allTargets, name) {
					return fmt.Errorf("-targets: want some of %s", strings.Join(allTargets, ", "))
				}
			}
			return figures(ctx)
		},
		Figures: []benchkit.Figure{
			{Name: "unary", Run: b.withCluster(b.unary)},
			{Name: "produce-stream", Run: b.withCluster(b.produceStream)},
			{Name: "consume-stream", Run: b.withCluster(b.consumeStream)},
			{Name: "memory", Run: b.withCluster(b.memory)},
			{Name: "http", Run: b.withCluster(b.httpCalls)},
			{Name: "http-tails", Run: b.withCluster(b.httpTails)},
			{Name: "old", Extra: true, Run: b.withCluster(b.compareWithOld)},
		},
	}
	os.Exit(c.Main())
}

type bench struct {
	benchkit.Settings
	bin, peers, old string
	conns           int
	targets         []string
}

// withCluster returns a function that starts a fresh cluster and runs f against it.
func (b *bench) withCluster(f func(context.Context, *world) error) func(context.Context) error {
	return func(ctx context.Context) (err error) {
		c, proxy, leader, err := harness.Up(ctx, harness.Options{Bin: b.bin, Heartbeat: heartbeat})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.Close()) }()
		w := &world{Cluster: c, proxy: proxy, leader: leader}
		for _, n := range c.Nodes {
			if n != leader {
				w.followers = append(w.followers, n)
			}
		}
		defer func() { err = errors.Join(err, w.closers.Close()) }()
		if err := w.checkMutualTLS(ctx); err != nil {
			return err
		}
		return f(ctx, w)
	}
}
