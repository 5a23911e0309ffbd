package main

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/logd-io/logd/cmd/internal/loadgen"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
)

func benchProduceCommand() cli.Command {
	return cli.Command{
		Name:     "bench produce",
		Synopsis: "Measure how fast records are appended",
		Long: `Appends records of random letters to the log, where they stay. Shows how many were
acknowledged per second and how long each took. The command makes -in-flight calls at a
time or, with -stream, keeps that many records in flight on one stream. With several topics, the
calls go to each in turn, and each topic has a stream of its own.

With -rate, a record's latency counts from when it was due. So one slow response does not hide
that later records would have had to wait.`,
		Examples: `bench produce
bench produce -in-flight 1 -size 1KiB -for 30s
bench produce -rate 2000 -n 100000 -format json
bench produce -topic bench -topics 64
bench produce -stream`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			flags := bindBench(fs, env)
			var load loadgen.Load
			size := config.Size(100)
			fs.Func("size", "`bytes` of a record's value, like 100 or 1KiB. Default: 100", func(text string) (err error) {
				size, err = config.ParseSize(text)
				return err
			})
			fs.IntVar(&load.InFlight, "in-flight", 64, "`number` of records in flight at a time. Default: 64, or with -stream as many as fit into 8 MiB")
			fs.IntVar(&flags.Connections, "connections", 1, "`number` of connections to use. Default: 1")
			fs.Float64Var(&load.Rate, "rate", 0, "`number` of records per second. Default: no limit")
			fs.BoolVar(&load.Stream, "stream", false, "send the records on one stream per connection instead of in single calls")
			return func(ctx context.Context, _ []string) error {
				switch err := flags.expandTopics(); {
				case err != nil:
					return err
				case load.InFlight < 1 || flags.Connections < 1:
					return cli.Usagef("-in-flight and -connections must be at least 1, and -rate and -for must not be negative")
				case size < 0 || size > config.MaxRecordSize:
					return cli.Usagef("-size %d: a record has at most %d bytes", size, config.MaxRecordSize)
				}
				load.Size = int(size)
				if load.Stream && !cli.IsSet(fs, "in-flight") {
					load.InFlight = 0
				}
				flags.NeedsLeader = true
				return flags.run(ctx, "a record until acknowledged", func(b *loadgen.Bench) { b.Produce(ctx, load) })
			}
		},
	}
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
			flags := bindBench(fs, env)
			follow := fs.Bool("follow", false, "wait for new records at the end of the log, and measure how long they take to arrive")
			from := fs.String("from", "", startUsage+". Default: earliest, with -follow latest")
			fs.IntVar(&flags.Connections, "readers", 1, "`number` of streams, each with its own connection. Default: 1")
			return func(ctx context.Context, _ []string) error {
				at, err := parseFrom(*from, *follow)
				if err != nil {
					return err
				}
				if flags.Connections < 1 {
					return cli.Usagef("-readers must be at least 1, and -for must not be negative")
				}
				if err := flags.expandTopics(); err != nil {
					return err
				}
				return flags.run(ctx, "a record since the leader took it", func(b *loadgen.Bench) { b.Consume(ctx, at, *follow) })
			}
		},
	}
}

// benchFlags holds the flags that both benchmarks have.
type benchFlags struct {
	loadgen.Options
	topicCount int
	env        cli.Env
	connect    *cli.Connect
	format     *cli.Format
}

func bindBench(fs *flag.FlagSet, env cli.Env) *benchFlags {
	b := &benchFlags{env: env, connect: cli.ConnectFlags(fs, env, cli.Sidecar), format: cli.FormatFlag(fs)}
	fs.Uint64Var(&b.Records, "n", 0, "`number` of records after which to end. Default: no limit")
	syntax.DurationVar(fs, &b.Duration, "for", 0, "`duration` after which to end. Default: 10s, or no limit with -n")
	fs.Func("topic", "`topic`, or several with commas between them"+defaultTopicUsage, func(list string) error {
		for name := range strings.SplitSeq(list, ",") {
			if err := record.CheckTopic(name); err != nil {
				return err
			}
			b.Topics = append(b.Topics, name)
		}
		return nil
	})
	fs.IntVar(&b.topicCount, "topics", 0, "`number` of topics, named like -topic with the suffixes -0, -1 and so on")
	return b
}

// maxBenchTopics is the limit of -topics. It is more topics than a cluster can hold.
const maxBenchTopics = 100_000

// expandTopics applies -topics to b.Topics, and leaves at least one name there.
func (b *benchFlags) expandTopics() error {
	if b.topicCount == 0 {
		if len(b.Topics) == 0 {
			b.Topics = []string{""}
		}
		return nil
	}
	if len(b.Topics) != 1 || b.topicCount > maxBenchTopics {
		return cli.Usagef("-topics needs one name in -topic, and is at most %d", maxBenchTopics)
	}
	names := make([]string, b.topicCount)
	for i := range names {
		names[i] = fmt.Sprintf("%s-%d", b.Topics[0], i)
		if err := record.CheckTopic(names[i]); err != nil {
			return &cli.UsageError{Err: err}
		}
	}
	b.Topics = names
	return nil
}

// run runs a benchmark, shows its progress, and prints the result. It returns an error if any record failed.
// latencyLabel describes what the latencies measure, if there are any.
func (b *benchFlags) run(ctx context.Context, latencyLabel string, work func(*loadgen.Bench)) error {
	bench, err := loadgen.Open(ctx, b.connect, b.Options)
	if err != nil {
		return err
	}
	defer bench.Close()
	progress := cli.ShowProgress(b.env, func() string { return benchProgressLine(bench.Progress()) })
	work(bench)
	progress.Stop()
	s := bench.Summary()
	if err := writeSummary(b.env, s, *b.format, latencyLabel); err != nil || s.Failed == 0 {
		return err
	}
	return fmt.Errorf("%d failed, the first with: %w", s.Failed, s.FirstError)
}

func benchProgressLine(p loadgen.Progress) string {
	text := fmt.Sprintf("%.0f s  %d records  %.0f/s", p.Seconds, p.Records, float64(p.Records)/p.Seconds)
	if p.P99 > 0 {
		text += fmt.Sprintf("  p50 %s  p99 %s", p.P50, p.P99)
	}
	if p.Failed > 0 {
		text += fmt.Sprintf("  failed %d", p.Failed)
	}
	return text
}

func writeSummary(env cli.Env, s loadgen.Summary, format cli.Format, latencyLabel string) error {
	if format == cli.JSON {
		return cli.WriteJSON(env.Stdout, s)
	}
	rows := cli.NewRows("RECORDS", "FAILED", "SECONDS", "RECORDS/S", "MIB/S")
	rows.Add(s.Records, s.Failed, fmt.Sprintf("%.2f", s.Seconds), fmt.Sprintf("%.0f", s.PerSecond), fmt.Sprintf("%.2f", s.BytesPerSecond/(1<<20)))
	if err := rows.Write(env.Stdout); err != nil || len(s.Histogram) == 0 {
		return err
	}
	rows = cli.NewRows("MIN", "MEAN", "P50", "P90", "P99", "P99.9", "MAX")
	var cells []any
	for _, name := range []string{"min", "mean", "p50", "p90", "p99", "p99.9", "max"} {
		cells = append(cells, formatLatency(s.Latency[name]))
	}
	rows.Add(cells...)
	if _, err := fmt.Fprintf(env.Stdout, "\nHow long %s:\n\n", latencyLabel); err != nil {
		return err
	}
	if err := rows.Write(env.Stdout); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(env.Stdout); err != nil {
		return err
	}
	return histogramRows(s.Histogram).Write(env.Stdout)
}

// barWidth is the length of the longest bar.
const barWidth = 50

func histogramRows(buckets []loadgen.Bucket) *cli.Rows {
	var maxCount int64
	for _, b := range buckets {
		maxCount = max(maxCount, b.Count)
	}
	rows := cli.NewRows("BELOW", "RECORDS", "")
	for _, b := range buckets {
		rows.Add(formatLatency(b.Below), b.Count, strings.Repeat("#", int((b.Count*barWidth+maxCount-1)/maxCount)))
	}
	return rows
}

// formatLatency formats a duration with three digits.
func formatLatency(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	for unit := time.Nanosecond; ; unit *= 10 {
		if d < 1000*unit {
			return d.Round(unit).String()
		}
	}
}
