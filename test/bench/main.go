// Command bench measures a cluster of real processes on this machine: how long
// produces stand still when a leader is killed, when all nodes are restarted or
// replaced one after the other, and as the cluster grows and shrinks. On request, it also measures how fast
// a follower catches up and how much memory a node takes. benchproxy measures the cost of a proxy.
//
// Every goal ends in a line "GOAL <name> <figure> <target> ok|MISS".
package main

import (
	"context"
	"errors"
	"flag"
	"os"

	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

func main() {
	b := bench{Settings: benchkit.Settings{Rounds: 3}}
	flag.StringVar(&b.bin, "bin", "bin", "folder with logd and logproxy")
	flag.IntVar(&b.kills, "kills", 50, "how many leaders are killed")
	flag.IntVar(&b.proxies, "proxies", 1000, "how many proxies watch the nodes, for sidecars")
	flag.IntVar(&b.members, "members", 1000, "how many of these proxies take part in gossip as well")
	flag.IntVar(&b.records, "records", 400_000, "how many records of a size are written before memory is measured")
	c := benchkit.Command{
		Name:     "bench",
		About:    "Measures three durable nodes and a proxy, all on this machine.",
		Settings: &b.Settings,
		Figures: []benchkit.Figure{
			{Name: "failover", Run: b.withCluster(b.failover)},
			{Name: "rolling-restart", Run: b.measureSteps("rolling-restart", rollingRestartSteps)},
			{Name: "replaced", Run: b.measureSteps("replaced", replaceAllSteps)},
			{Name: "three-five-three", Run: b.measureSteps("three-five-three", growAndShrinkSteps)},
			{Name: "tail", Run: b.withCluster(b.tail)},
			{Name: "idle", Run: b.withCluster(b.idle)},
			{Name: "sidecars", Extra: true, Run: b.withCluster(b.sidecars)},
			{Name: "catchup", Extra: true, Run: b.withCluster(b.catchup)},
			{Name: "memory", Extra: true, Run: b.withCluster(b.memory)},
		},
	}
	os.Exit(c.Main())
}

type bench struct {
	benchkit.Settings
	bin     string
	kills   int
	proxies int
	members int
	records int
}

// world is a cluster that is up.
type world struct {
	*harness.Cluster
	proxy  *harness.Proxy
	leader *harness.Node
}

// withCluster returns a function that runs f against a fresh cluster.
func (b *bench) withCluster(f func(context.Context, *world) error) func(context.Context) error {
	return func(ctx context.Context) (err error) {
		c, proxy, leader, err := harness.Up(ctx, harness.Options{Bin: b.bin})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.Close()) }()
		return f(ctx, &world{Cluster: c, proxy: proxy, leader: leader})
	}
}
