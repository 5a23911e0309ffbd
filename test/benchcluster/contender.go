package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

// contender is a replicated log together with one way of accessing it.
type contender struct {
	name    string
	servers []*harness.Process // the processes whose CPU time is measured
	// written returns how many records were ever written.
	written func(context.Context) (uint64, error)
	// write writes a record and waits for the answer. Clients with different numbers write concurrently.
	write func(ctx context.Context, client int, record []byte) error
	// stream writes records of the given size as long as the callback returns true, with at most 1,024 unanswered. It
	// returns how many were acknowledged. nil: not supported.
	stream func(ctx context.Context, size int, more func(sent int) bool) (acked int, err error)
	// read reads n records in order, starting at the given offset. nil: not supported.
	read func(ctx context.Context, from uint64, n int) error
	// follow passes each record to the callback as it arrives, starting at the given offset, until ctx ends. nil: not
	// supported.
	follow func(ctx context.Context, from uint64, got func(value []byte)) error
	// queue creates a queue for that number of workers, starting at the given offset. nil: not supported.
	queue func(ctx context.Context, from uint64, workers int) (queue, error)
}

// The columns of CPU time.
var columns = []string{"servers", "clients"}

func (c *contender) cpu() ([]time.Duration, error) {
	used := make([]time.Duration, len(columns))
	for _, p := range c.servers {
		cpu, err := p.CPU()
		if err != nil {
			return nil, err
		}
		used[0] += cpu
	}
	var err error
	used[1], err = harness.CPU(os.Getpid())
	return used, err
}

// checkWritten runs f, which returns how many records were acknowledged. It returns an error unless exactly
// that many were written.
func (c *contender) checkWritten(ctx context.Context, f func() (benchkit.Load, error)) (benchkit.Load, error) {
	before, err := c.written(ctx)
	if err != nil {
		return benchkit.Load{}, err
	}
	load, err := f()
	if err != nil {
		return load, err
	}
	after, err := c.written(ctx)
	if err == nil && after-before != uint64(load.Count) {
		err = fmt.Errorf("%d records were acknowledged, and %d were written", load.Count, after-before)
	}
	return load, err
}

// compare measures the contenders that satisfy the predicate, and skips the others.
func (b *bench) compare(ctx context.Context, title string, supports func(*contender) bool, measure func(context.Context, *contender, time.Duration) (benchkit.Load, error)) (benchkit.Results, error) {
	var cs []benchkit.Contender
	for _, c := range b.contenders {
		if !supports(c) {
			continue
		}
		cs = append(cs, benchkit.Contender{
			Name: c.name,
			CPU:  c.cpu,
			Measure: func(ctx context.Context, d time.Duration) (benchkit.Load, error) {
				return measure(ctx, c, d)
			},
		})
	}
	return b.Compare(ctx, title, columns, cs)
}

// fill writes n records of size bytes to each cluster that takes streams.
func (b *bench) fill(ctx context.Context, size, n int) error {
	for _, c := range b.contenders {
		if c.stream == nil || c.name == direct { // logd's two contenders share one cluster
			continue
		}
		if _, err := c.stream(ctx, size, func(sent int) bool { return sent < n }); err != nil {
			return fmt.Errorf("fill the log of %s: %w", c.name, err)
		}
	}
	return nil
}
