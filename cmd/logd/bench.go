package main

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/client"
)

// benchLimit limits a benchmark by records or time.
type benchLimit struct {
	records  uint64 // 0: no limit
	duration time.Duration
}

func benchLimitFlags(fs *flag.FlagSet) *benchLimit {
	e := &benchLimit{}
	fs.Uint64Var(&e.records, "n", 0, "`number` of records after which to end. Default: no limit")
	fs.DurationVar(&e.duration, "for", 0, "`duration` after which to end. Default: 10s, or no limit with -n")
	return e
}

// benchTopics is the value of -topic and -topics.
type benchTopics struct {
	names []topicName
	count int
}

// maxBenchTopics is the limit of -topics. It is more topics than a cluster can hold.
const maxBenchTopics = 100_000

func benchTopicFlags(fs *flag.FlagSet) *benchTopics {
	b := &benchTopics{}
	fs.Func("topic", "`topic`, or several with commas between them"+defaultTopicUsage, func(list string) error {
		for text := range strings.SplitSeq(list, ",") {
			var name topicName
			if err := name.Set(text); err != nil {
				return err
			}
			b.names = append(b.names, name)
		}
		return nil
	})
	fs.IntVar(&b.count, "topics", 0, "`number` of topics, named like -topic with the suffixes -0, -1 and so on")
	return b
}

// list returns the names, at least one.
func (b *benchTopics) list() ([]topicName, error) {
	switch {
	case b.count == 0 && len(b.names) == 0:
		return []topicName{""}, nil
	case b.count == 0:
		return b.names, nil
	case len(b.names) != 1 || b.count > maxBenchTopics:
		return nil, cli.Usagef("-topics needs one name in -topic, and is at most %d", maxBenchTopics)
	}
	names := make([]topicName, b.count)
	for i := range names {
		if err := names[i].Set(fmt.Sprintf("%s-%d", b.names[0], i)); err != nil {
			return nil, &cli.UsageError{Err: err}
		}
	}
	return names, nil
}

func benchProduceCommand() cli.Command {
	return cli.Command{
		Name:     "bench produce",
		Synopsis: "Measure how fast records are appended",
		Long: `Appends records of random letters to the log, where they stay. Shows how many were
acknowledged per second and how long each took. The command makes -in-flight calls at a
time or, with -stream, keeps that many records in flight on one stream. With several topics, the
calls go to each in turn, and each topic has a stream of its own.

With -rate, the time of a record begins when it was due. So one slow answer does not hide
that later records would have had to wait.`,
		Examples: `bench produce
bench produce -in-flight 1 -size 1KiB -for 30s
bench produce -rate 2000 -n 100000 -format json
bench produce -topic bench -topics 64
bench produce -stream -in-flight 1024`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			limit := benchLimitFlags(fs)
			topics := benchTopicFlags(fs)
			load := benchLoad{connections: 1, size: 100, inFlight: 64}
			fs.Func("size", "`bytes` of a record's value, like 100 or 1KiB. Default: 100", func(text string) (err error) {
				load.size, err = config.ParseSize(text)
				return err
			})
			fs.IntVar(&load.inFlight, "in-flight", load.inFlight, "`number` of records in flight at a time. Default: 64")
			fs.IntVar(&load.connections, "connections", load.connections, "`number` of connections to use. Default: 1")
			fs.Float64Var(&load.rate, "rate", 0, "`number` of records per second. Default: no limit")
			fs.BoolVar(&load.stream, "stream", false, "send the records on one stream per connection instead of in single calls")
			return func(ctx context.Context, _ []string) (err error) {
				if load.topics, err = topics.list(); err != nil {
					return err
				}
				load.benchLimit, load.timeout = *limit, connect.Timeout
				if err := load.validate(); err != nil {
					return err
				}
				return runBench(ctx, env, connect, load.connections, *format, "a record until acknowledged", load.produce)
			}
		},
	}
}

// runBench runs a benchmark on new connections, shows its progress, and prints the result. latencyLabel describes what
// the latencies measure.
func runBench(ctx context.Context, env cli.Env, connect *cli.Connect, connections int, format cli.Format, latencyLabel string,
	work func(context.Context, []*client.Client, *benchStats),
) error {
	conns, err := dialAll(ctx, connect, connections)
	defer closeAll(conns)
	if err != nil {
		return err
	}
	m := newBenchStats()
	progress := cli.ShowProgress(env, m.progressLine)
	work(ctx, conns, m)
	progress.Stop()
	return m.report(env, format, latencyLabel)
}

func benchConsumeCommand() cli.Command {
	return cli.Command{
		Name:     "bench consume",
		Synopsis: "Measure how fast records are read",
		Long: `Reads the log from -from to its end on -readers streams, and shows how many records came per
second. With -follow, the command waits for new records at the end. It then shows how long
after the leader accepted a record the readers received it, if the clocks of this machine
and the leader agree. With several topics, each has at least one stream.`,
		Examples: `bench consume
bench consume -readers 8 -n 1000000
bench consume -topic orders,audit
bench consume -follow -for 1m`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			limit := benchLimitFlags(fs)
			topics := benchTopicFlags(fs)
			follow := fs.Bool("follow", false, "wait for new records at the end of the log, and measure how long they take to arrive")
			from := fs.String("from", "", "`earliest|latest|offset|time`; a time is RFC 3339 or how long ago, like 10m.\nDefault: earliest, with -follow latest")
			readers := fs.Int("readers", 1, "`number` of streams, each with its own connection. Default: 1")
			return func(ctx context.Context, _ []string) error {
				at, err := parseFrom(*from, *follow)
				if err != nil {
					return err
				}
				if *readers < 1 || limit.duration < 0 {
					return cli.Usagef("-readers must be at least 1, and -for must not be negative")
				}
				names, err := topics.list()
				if err != nil {
					return err
				}
				latencyLabel := ""
				if *follow {
					latencyLabel = "a record since the leader took it"
				}
				read := benchRead{benchLimit: *limit, topics: names, from: at, follow: *follow, timeout: connect.Timeout}
				return runBench(ctx, env, connect, *readers, *format, latencyLabel, read.consume)
			}
		},
	}
}

// dialAll makes n connections. It makes one call, so that a wrong address is reported before the
// benchmark begins. The caller closes the connections, also after an error.
func dialAll(ctx context.Context, connect *cli.Connect, n int) ([]*client.Client, error) {
	conns := make([]*client.Client, 0, n)
	for range n {
		c, err := connect.Dial()
		if err != nil {
			return conns, err
		}
		conns = append(conns, c)
	}
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()
	_, err := conns[0].Servers(ctx)
	return conns, err
}

func closeAll(conns []*client.Client) {
	for _, c := range conns {
		_ = c.Close() // all calls on it have ended
	}
}

// withTimeLimit returns ctx with the benchmark's time limit.
func (e benchLimit) withTimeLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	switch {
	case e.duration > 0:
		return context.WithTimeout(ctx, e.duration)
	case e.records > 0:
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, 10*time.Second)
}

// runStreams runs the callback concurrently, once per stream, and waits for all calls. It uses just enough streams
// for every connection and every topic to have at least one.
func runStreams(conns []*client.Client, topics []topicName, do func(*client.Topic)) {
	runConcurrently(max(len(conns), len(topics)), func(i int) { do(topics[i%len(topics)].on(conns[i%len(conns)])) })
}

// runConcurrently runs do(0) to do(n-1) concurrently, and waits for all of them.
func runConcurrently(n int, do func(i int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { do(i) })
	}
	all.Wait()
}
