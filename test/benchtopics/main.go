// Command benchtopics measures what topics cost through a proxy, and compares the results with those of another version
// of the programs.
//
// Every goal ends in a line "GOAL <name> <figure> <target> ok|MISS".
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"time"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

// The names of the contenders. Each has a cluster of its own, except that "64-topics" shares the cluster of "1-topic".
const (
	old     = "old"
	unnamed = "unnamed"
	named   = "1-topic"
	many    = "64-topics"
)

const (
	clients    = 64
	recordSize = 100
	readCount  = 300_000 // the number of records that one read measurement consumes
)

type bench struct {
	benchkit.Settings
	bin, old string
	clusters map[string]*cluster
}

type cluster struct {
	*harness.Cluster
	proxy *harness.Proxy
	conns []*grpc.ClientConn
}

func main() {
	b := bench{Settings: benchkit.Settings{Rounds: 9, Time: time.Second}, clusters: map[string]*cluster{}}
	flag.StringVar(&b.bin, "bin", "bin", "folder with logd and logproxy")
	flag.StringVar(&b.old, "old", "bin/old", "folder with the programs of the version to compare with")
	c := benchkit.Command{
		Name: "benchtopics", About: "Measures the unnamed log, one topic and many, all on this machine.",
		Settings: &b.Settings, Around: b.around,
		Figures: []benchkit.Figure{{Name: "consume", Run: b.consume}, {Name: "unary", Run: b.unary}, {Name: "stream", Run: b.stream}},
	}
	os.Exit(c.Main())
}

// around starts the clusters, calls the function that takes the measurements, and then stops the clusters.
func (b *bench) around(ctx context.Context, figures func(context.Context) error) (err error) {
	for name, bin := range map[string]string{old: b.old, unnamed: b.bin, named: b.bin} {
		up, proxy, _, upErr := harness.Up(ctx, harness.Options{Bin: bin, Heartbeat: time.Second})
		if upErr != nil {
			return upErr
		}
		defer func() { err = errors.Join(err, up.Close()) }()
		c := &cluster{Cluster: up, proxy: proxy}
		for range 8 {
			conn, err := harness.Naive(proxy.Addr)
			if err != nil {
				return err
			}
			defer conn.Close()
			c.conns = append(c.conns, conn)
		}
		b.clusters[name] = c
	}
	b.clusters[many] = b.clusters[named]
	return figures(ctx)
}

// conn returns the connection of one client of a contender.
func (b *bench) conn(name string, client int) grpc.ClientConnInterface {
	conns := b.clusters[name].conns
	conn := conns[client%len(conns)]
	switch name {
	case named:
		return harness.InTopic(conn, "orders")
	case many:
		return harness.InTopic(conn, fmt.Sprint("topic", client))
	}
	return conn
}

// cpu returns the CPU time of all processes together, and that of the proxy.
func (c *cluster) cpu() ([]time.Duration, error) {
	proxy, err := c.proxy.CPU()
	all := proxy
	for _, n := range c.Nodes {
		used, cpuErr := n.CPU()
		all, err = all+used, errors.Join(err, cpuErr)
	}
	return []time.Duration{all, proxy}, err
}

type measure func(ctx context.Context, name string, d time.Duration) (benchkit.Load, error)

// compare measures the contenders, and prints their goals.
func (b *bench) compare(ctx context.Context, figure string, m measure, more ...string) error {
	var contenders []benchkit.Contender
	for _, name := range append([]string{old, unnamed, named}, more...) {
		contenders = append(contenders, benchkit.Contender{
			Name: name, CPU: b.clusters[name].cpu,
			Measure: func(ctx context.Context, d time.Duration) (benchkit.Load, error) { return m(ctx, name, d) },
		})
	}
	results, err := b.Compare(ctx, figure, []string{"all µs", "proxy µs"}, contenders)
	if err != nil {
		return err
	}
	for _, us := range []string{unnamed, named} {
		results.Report(
			benchkit.Bound{Kind: benchkit.Goal, Name: figure + "-rate", Of: benchkit.PerSecond, Us: us, Them: old, AtLeast: 0.9},
			benchkit.Bound{Kind: benchkit.Goal, Name: figure + "-cpu", Of: benchkit.CPU(0), Us: us, Them: old, AtMost: 1.03},
		)
	}
	results.Report(benchkit.Bound{Kind: benchkit.Goal, Name: figure + "-rate", Of: benchkit.PerSecond, Us: many, Them: named, AtLeast: 0.9})
	return nil
}

func (b *bench) unary(ctx context.Context) error {
	return b.compare(ctx, "unary", func(ctx context.Context, name string, d time.Duration) (benchkit.Load, error) {
		logs := make([]logv1.LogClient, clients)
		for i := range logs {
			logs[i] = logv1.NewLogClient(b.conn(name, i))
		}
		req := &logv1.ProduceRequest{Record: &logv1.Record{Value: benchkit.NewRecord(0, recordSize)}}
		return benchkit.Run(ctx, clients, d, func(ctx context.Context, client int) error {
			_, err := logs[client].Produce(ctx, req)
			return err
		})
	}, many)
}

func (b *bench) stream(ctx context.Context) error {
	return b.compare(ctx, "stream", func(ctx context.Context, name string, d time.Duration) (benchkit.Load, error) {
		begun := time.Now()
		acked, err := harness.Produce(ctx, b.conn(name, 0), recordSize, func(int) bool { return time.Since(begun) < d })
		return benchkit.LoadSince(acked, begun), err
	})
}

func (b *bench) consume(ctx context.Context) error {
	for _, name := range []string{old, unnamed, named} {
		if _, err := harness.Produce(ctx, b.conn(name, 0), recordSize, func(sent int) bool { return sent < readCount }); err != nil {
			return err
		}
	}
	return b.compare(ctx, "consume", func(ctx context.Context, name string, d time.Duration) (_ benchkit.Load, err error) {
		begun, read := time.Now(), 0
		for ; err == nil && time.Since(begun) < d; read += readCount {
			err = harness.Tail(ctx, b.conn(name, 0), 0, func(r *logv1.Record) bool { return r.GetOffset()+1 < readCount })
		}
		return benchkit.LoadSince(read, begun), err
	})
}
