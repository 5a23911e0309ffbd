// Command benchcommit measures how long a durable commit takes, compared with another version of the programs,
// on disks of different speed. build.sh builds the programs for it.
//
// Every goal ends in a line "GOAL <name> <figure> <target> ok|MISS".
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

// The contenders.
const (
	current = "logd"
	old     = "old"
)

// disk is a disk speed and the goals at that speed.
type disk struct {
	syncDelay        time.Duration // how much longer each sync takes than on this machine's disk
	serialTarget     float64       // goal for one call at a time, as a multiple of the floor; 0: none
	concurrentTarget float64       // goal for p50 with 64 calls in flight, relative to the old version
}

var disks = []disk{
	{syncDelay: 0, concurrentTarget: 1},
	{syncDelay: time.Millisecond, serialTarget: 1.25, concurrentTarget: 0.7},
	{syncDelay: 4 * time.Millisecond, serialTarget: 1.25, concurrentTarget: 0.55},
}

type bench struct {
	benchkit.Settings
	bin, old  string
	memoryDir string
	size      int
}

func main() {
	b := bench{Settings: benchkit.Settings{Rounds: 5, Time: 500 * time.Millisecond}}
	flag.StringVar(&b.bin, "bin", "bin/slow", "folder with programs that build.sh made")
	flag.StringVar(&b.old, "old", "bin/slow-old", "folder with the programs of the version to compare with")
	flag.StringVar(&b.memoryDir, "memory", "/dev/shm", "in-memory folder for the data when syncs are slowed down, so that nodes do not also wait for a shared disk")
	flag.IntVar(&b.size, "size", 100, "bytes of a record")
	c := benchkit.Command{
		Name:     "benchcommit",
		About:    "Measures produces at the leader of three durable nodes and through a proxy, all on this machine.",
		Settings: &b.Settings,
	}
	for _, d := range disks {
		c.Figures = append(c.Figures, benchkit.Figure{Name: d.name(), Run: func(ctx context.Context) error { return b.measure(ctx, d) }})
	}
	os.Exit(c.Main())
}

func (d disk) name() string { return "sync+" + d.syncDelay.String() }

// The routes by which a client reaches a cluster.
const (
	toLeader = iota
	viaProxy
)

// cluster is a running cluster with its clients.
type cluster struct {
	*harness.Cluster
	clients [2][]logv1.LogClient // indexed by toLeader or viaProxy
}

func (b *bench) start(ctx context.Context, bin, dir string) (*cluster, error) {
	c, proxy, leader, err := harness.Up(ctx, harness.Options{Bin: bin, Dir: dir, Heartbeat: time.Second})
	if err != nil {
		return nil, err
	}
	up := &cluster{Cluster: c}
	for range 8 {
		conn, err := c.Dial("client", leader)
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		up.clients[toLeader] = append(up.clients[toLeader], logv1.NewLogClient(conn))
		if conn, err = harness.Naive(proxy.Addr); err != nil {
			return nil, errors.Join(err, c.Close())
		}
		up.clients[viaProxy] = append(up.clients[viaProxy], logv1.NewLogClient(conn))
	}
	return up, nil
}

func (c *cluster) cpu() (total []time.Duration, err error) {
	total = make([]time.Duration, 1)
	for _, n := range c.Nodes {
		used, err := n.CPU()
		if err != nil {
			return nil, err
		}
		total[0] += used
	}
	return total, nil
}

// measure runs both versions on disks of one speed.
func (b *bench) measure(ctx context.Context, d disk) (err error) {
	parentDir := ""
	if d.syncDelay > 0 {
		parentDir = b.memoryDir
	}
	dir, err := os.MkdirTemp(parentDir, "logd-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := os.Setenv("SLOW_SYNC", d.syncDelay.String()); err != nil {
		return err
	}
	clusters := map[string]*cluster{}
	for name, bin := range map[string]string{current: b.bin, old: b.old} {
		c, startErr := b.start(ctx, bin, filepath.Join(dir, name))
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, c.Close()) }()
		clusters[name] = c
	}
	for _, calls := range []int{1, 8, 64} {
		contenders := b.contenders(clusters, toLeader, closedLoop(calls))
		hasFloor := calls == 1 && d.serialTarget > 0
		if hasFloor {
			contenders = append(contenders, floorParts(clusters[current], dir, d)...)
		}
		results, err := b.Compare(ctx, fmt.Sprintf("%s, %d in flight", d.name(), calls), columns, contenders)
		if err != nil {
			return err
		}
		name := fmt.Sprintf("%s-p50-%d", d.name(), calls)
		switch {
		case hasFloor:
			benchkit.Goal.AtMost(name+"/floor", ratioToFloor(results), d.serialTarget, "")
		case calls == 64:
			results.Report(benchkit.Bound{Kind: benchkit.Goal, Name: name, Of: benchkit.P50, Us: current, Them: old, AtMost: d.concurrentTarget})
		}
	}
	return b.throughProxy(ctx, d, clusters)
}

// columns names the CPU time of all nodes.
var columns = []string{"cpu µs"}

// loop makes calls for d.
type loop func(ctx context.Context, d time.Duration, call func(context.Context, int) error) (benchkit.Load, error)

// closedLoop returns the loop of callers that each wait for their answer.
func closedLoop(callers int) loop {
	return func(ctx context.Context, d time.Duration, call func(context.Context, int) error) (benchkit.Load, error) {
		return benchkit.Run(ctx, callers, d, call)
	}
}

// contenders returns a contender for each version. Each produces in the given loop, over the given route (toLeader or
// viaProxy).
func (b *bench) contenders(clusters map[string]*cluster, route int, run loop) (both []benchkit.Contender) {
	for _, name := range []string{current, old} {
		clients := clusters[name].clients[route]
		produce := func(ctx context.Context, caller int) error {
			req := &logv1.ProduceRequest{Record: &logv1.Record{Value: benchkit.NewRecord(caller, b.size)}}
			_, err := clients[caller%len(clients)].Produce(ctx, req, grpc.WaitForReady(true))
			return err
		}
		both = append(both, benchkit.Contender{Name: name, CPU: clusters[name].cpu, Measure: func(ctx context.Context, d time.Duration) (benchkit.Load, error) {
			return run(ctx, d, produce)
		}})
	}
	return both
}
