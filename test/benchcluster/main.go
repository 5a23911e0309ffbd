// Command benchcluster measures logd beside other replicated logs: NATS
// JetStream with three replicas that sync always, and etcd. Each is three real
// processes on this machine whose acknowledged records survive a power loss.
// The contenders are measured in turn, while the others keep running.
//
// It is a module of its own, so that logd does not depend on the peers.
// The peers have the easier task. They and their clients speak plaintext, while
// logd's nodes use mutual TLS. Their clients connect straight to the leader,
// while the clients of logd's proxy are naive.
//
// After each window the records that were acknowledged are counted; one error
// fails the run. Every goal ends in a line "GOAL <name> <figure> <target>
// ok|MISS".
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

// heartbeat is longer than by default, so that a machine that is busy does not
// change the leader in the middle. It does not affect the measurements.
const heartbeat = time.Second

func main() {
	b := bench{Settings: benchkit.Settings{Rounds: 3, Time: 2 * time.Second}}
	flag.StringVar(&b.bin, "bin", "bin", "folder with logd and logproxy")
	flag.StringVar(&b.peers, "peers", "bin/peers", "folder with nats-server and etcd")
	flag.IntVar(&b.conns, "conns", 8, "connections to each contender")
	s := &setup{bench: &b}
	c := benchkit.Command{
		Name:     "benchcluster",
		About:    "Measures logd, JetStream and etcd, three durable nodes each, all on this machine.",
		Settings: &b.Settings,
		Around:   s.around,
		Figures: []benchkit.Figure{
			{Name: "unary", Run: s.withPeers(b.unary, jetStream, etcd)},
			{Name: "produce-stream", Run: s.withPeers(b.produceStream, jetStream)},
			{Name: "consume-stream", Run: s.withPeers(b.consumeStream, jetStream)},
			{Name: "tail", Run: s.withPeers(b.tail, jetStream)},
			{Name: "queue-rate", Run: s.withPeers(b.queueRate, jetStream)},
			{Name: "queue-delay", Run: s.withPeers(b.queueDelay, jetStream)},
			{Name: "waiting", Run: s.waiting, Extra: true},
		},
	}
	os.Exit(c.Main())
}

type bench struct {
	benchkit.Settings
	bin, peers string
	conns      int

	contenders []*contender
}

// around starts logd's cluster, measures the figures, and then stops all clusters.
func (s *setup) around(ctx context.Context, figures func(context.Context) error) (err error) {
	defer func() { err = errors.Join(err, s.closers.Close()) }()
	c, proxy, leader, err := harness.Up(ctx, harness.Options{Bin: s.bin, Heartbeat: heartbeat})
	if err != nil {
		return err
	}
	s.closers = append(s.closers, c.Close)
	s.dir, s.cluster, s.proxy, s.leader = c.Dir(), c, proxy, leader
	if s.contenders, err = s.logd(proxy, leader); err != nil {
		return err
	}
	return figures(ctx)
}

// withPeers returns a figure that first starts the named peers, unless they are running already.
func (s *setup) withPeers(figure func(context.Context) error, peers ...string) func(context.Context) error {
	start := map[string]func(context.Context) (*contender, error){jetStream: s.jetStream, etcd: s.etcd}
	return func(ctx context.Context) error {
		for _, name := range peers {
			if slices.ContainsFunc(s.contenders, func(c *contender) bool { return c.name == name }) {
				continue
			}
			starting, cancel := context.WithTimeout(ctx, 30*time.Second)
			peer, err := start[name](starting)
			cancel()
			if err != nil {
				return err
			}
			s.contenders = append(s.contenders, peer)
		}
		return figure(ctx)
	}
}

// setup holds the state needed to start the contenders.
type setup struct {
	*bench
	dir     string
	cluster *harness.Cluster // logd's cluster; the peers use spare addresses of its network
	proxy   *harness.Proxy
	leader  *harness.Node
	closers benchkit.Closers
}

// start starts a peer's process, which is ended with the others.
func (s *setup) start(p *harness.Process) error {
	if err := p.Start(); err != nil {
		return fmt.Errorf("%w; make bench-cluster builds it", err)
	}
	s.closers = append(s.closers, p.Close)
	return nil
}
