// Package loadgen produces or consumes records, and measures their rate and latency.
package loadgen

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/cmd/internal/consume"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// Options says where a benchmark runs and when it ends.
type Options struct {
	Topics      []string      // at least one; "" is the server's default topic
	Connections int           // at least one
	Records     uint64        // 0: no limit
	Duration    time.Duration // 0: ten seconds, or no limit if Records is set
	NeedsLeader bool          // the connections follow the leader
}

// Bench is one benchmark. Its clock starts when Open returns.
type Bench struct {
	*stats
	opt     Options
	conns   []*client.Client
	closers []io.Closer // of conns
}

// Open connects. It makes one call, so that a wrong address is reported before the benchmark begins.
func Open(ctx context.Context, connect *cli.Connect, opt Options) (*Bench, error) {
	b := &Bench{opt: opt}
	for range opt.Connections {
		if err := b.connect(ctx, connect); err != nil {
			b.Close()
			return nil, err
		}
	}
	if _, err := b.conns[0].Servers(ctx); err != nil {
		b.Close()
		return nil, err
	}
	b.stats = newStats()
	return b, nil
}

// connect adds a connection.
func (b *Bench) connect(ctx context.Context, connect *cli.Connect) error {
	if b.opt.NeedsLeader {
		leader, err := connect.FindLeader(ctx, connect.CallTimeout())
		if err != nil {
			return err
		}
		b.conns = append(b.conns, leader.Client)
		b.closers = append(b.closers, leader)
		return nil
	}
	server, err := connect.DialWithCallTimeout()
	if err != nil {
		return err
	}
	b.conns = append(b.conns, server)
	b.closers = append(b.closers, server)
	return nil
}

// Close closes the connections.
func (b *Bench) Close() {
	for _, c := range b.closers {
		_ = c.Close() // all calls on it have ended
	}
}

// withTimeLimit returns ctx with the benchmark's time limit.
func (b *Bench) withTimeLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	switch {
	case b.opt.Duration > 0:
		return context.WithTimeout(ctx, b.opt.Duration)
	case b.opt.Records > 0:
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, 10*time.Second)
}

// streams returns just enough streams for every connection and every topic to have one.
func (b *Bench) streams() int { return max(len(b.conns), len(b.opt.Topics)) }

// runStreams runs the callback concurrently, once per stream, and waits for all calls.
func (b *Bench) runStreams(do func(*client.Topic)) {
	runConcurrently(b.streams(), func(i int) { do(cli.Topic(b.conns[i%len(b.conns)], b.opt.Topics[i%len(b.opt.Topics)])) })
}

// runConcurrently runs do(0) to do(n-1) concurrently, and waits for all of them.
func runConcurrently(n int, do func(i int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { do(i) })
	}
	all.Wait()
}

// errAllRead ends the readers after the last record that was asked for.
var errAllRead = errors.New("enough")

// Consume reads on all connections at the same time. With follow, it waits for new records, and measures their
// latency from the time at which the leader accepted them.
func (b *Bench) Consume(ctx context.Context, from syntax.Start, follow bool) {
	ctx, cancel := b.withTimeLimit(ctx)
	defer cancel()
	maxRecords := cmp.Or(b.opt.Records, math.MaxUint64)
	var count atomic.Uint64
	b.runStreams(func(topic *client.Topic) {
		err := consume.Range(ctx, topic, consume.Options{From: from, Follow: follow}, func(record *logv1.Record) error {
			if n := count.Add(1); n > maxRecords {
				return errAllRead
			}
			if follow {
				b.observe(time.Unix(0, record.GetTimestamp()), len(record.GetValue()), nil)
			} else {
				b.count(len(record.GetValue()))
			}
			if count.Load() >= maxRecords {
				return errAllRead
			}
			return nil
		})
		if err != nil && !errors.Is(err, errAllRead) && ctx.Err() == nil {
			b.observe(time.Now(), 0, err)
		}
		if count.Load() >= maxRecords {
			cancel() // the others may be waiting at the end of the log
		}
	})
}
