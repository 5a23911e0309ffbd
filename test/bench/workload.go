package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/test/bench/internal/work"
	"github.com/logd-io/logd/test/harness"
)

const (
	// hangTimeout ends a step that takes far too long. Kafka's clients would retry forever.
	hangTimeout = 5 * time.Minute
	// maxBulkBytes ends a bulk load early, so that a fast machine or a long -time does not fill the disk.
	maxBulkBytes = 1 << 30
)

// workload is a way to write to a system.
type workload struct {
	title           string
	clients, topics int
	options         writerOptions
	values          values
	isOrdered       bool // it has one writer and one topic
	isBulk          bool
	// run writes for about d. It writes each value once, from the first up to the result's count of written records.
	run func(ctx context.Context, on setup, d time.Duration) result
}

// setup is a system with the topics and clients of one measurement.
type setup struct {
	*system
	topics  []string
	writers []writer
}

// first returns the offset at which the measurement begins in each topic.
func (s setup) first() int { return len(s.writers) }

// limited returns a context that ends with the scope, or when a step of length d hangs.
func (b *bench) limited(ctx context.Context, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(ctx, d+hangTimeout*time.Duration(b.scaled(1)))
	b.cleanup(func() error { cancel(); return nil })
	return ctx
}

func (b *bench) setUp(ctx context.Context, s *system, w workload) setup {
	topics := s.newTopics(ctx, w.topics)
	return setup{s, topics, b.writers(ctx, s, w.clients, topics, w.options)}
}

// runWorkload measures a workload in new topics, and then reads all its records back. It deletes the topics, since idle
// partitions slow down Kafka's replication.
func (b *bench) runWorkload(ctx context.Context, s *system, w workload, d time.Duration) figures {
	ctx = b.limited(ctx, d)
	var topics []string
	measured := b.measure(ctx, w.title, func() figures { // closes the clients, which would keep asking for deleted topics
		on := b.setUp(ctx, s, w)
		topics = on.topics
		b.settle(ctx)
		var r result
		measured := s.processes(ctx).observe(func() result {
			r = w.run(ctx, on, d)
			return r
		})
		w.values.checkStored(ctx, s, topics, on.first(), r.written, w.isOrdered)
		return measured
	})
	check(s.drop(ctx, topics))
	if w.isBulk {
		check(s.freeSpace(ctx)) // or logd would free the space during another system's turn
	}
	return measured
}

// singleProduces lets each producer wait for the response to one record before it writes the next.
func (b *bench) singleProduces(producers, clients, topics int) workload {
	v := newValues(cmp.Or(b.size, small))
	return workload{
		title:   fmt.Sprintf("%d in flight, %d B, clients: %d, topics: %d", producers, v.Size, clients, topics),
		clients: clients, topics: topics, values: v, isOrdered: producers == 1 && topics == 1,
		run: func(ctx context.Context, on setup, d time.Duration) result {
			var taken atomic.Int64
			r := must(closedLoop(ctx, producers, d, func(ctx context.Context, i int) error {
				return on.writers[i%clients].produce(ctx, on.topics[rand.IntN(topics)], v.At(int(taken.Add(1))-1))
			}))
			r.written = r.records
			return r
		},
	}
}

// batchProduces lets each client wait for the response to one batch before it writes the next.
func (b *bench) batchProduces() workload {
	v := newValues(cmp.Or(b.size, small))
	clients := cmp.Or(b.calls, 4)
	count := max(1, 100_000/v.Size)
	return workload{
		title:   fmt.Sprintf("%d batches in flight, %d × %d B", clients, count, v.Size),
		clients: clients, topics: 1, values: v, isBulk: true,
		options: writerOptions{linger: 50 * time.Millisecond}, // keeps a batch whole; its flush ends the wait
		run: func(ctx context.Context, on setup, d time.Duration) result {
			var taken atomic.Int64
			begun := time.Now()
			check(parallel(ctx, clients, func(ctx context.Context, client int) (err error) {
				batch := make([][]byte, count)
				for err == nil && time.Since(begun) < d && int(taken.Load())*v.Size < maxBulkBytes {
					first := int(taken.Add(int64(count))) - count
					for i := range batch {
						batch[i] = v.At(first + i)
					}
					err = on.writers[client].produceBatch(ctx, on.topics[0], batch...)
				}
				return err
			}))
			return bulkResult(int(taken.Load()), v.Size, time.Since(begun))
		},
	}
}

// oneStream writes in order, with -window records in flight.
func (b *bench) oneStream(v values, lz4 bool) workload {
	return streamOf("one stream, "+describeRecords(v.Shape, lz4), v, writerOptions{window: b.window, linger: 5 * time.Millisecond, lz4: lz4})
}

// defaultStream is oneStream with the window and the linger that each client has by default.
func defaultStream(v values) workload {
	return streamOf("one stream with default settings, "+v.Shape.String(), v, writerOptions{hasDefaults: true})
}

func streamOf(title string, v values, options writerOptions) workload {
	return workload{
		title: title, clients: 1, topics: 1, values: v, isOrdered: true, isBulk: true, options: options,
		run: func(ctx context.Context, on setup, d time.Duration) result {
			return on.stream(ctx, v, work.Within(maxBulkBytes/v.Size, d))
		},
	}
}

func describeRecords(shape work.Shape, lz4 bool) string {
	if lz4 {
		return shape.String() + ", lz4 in Kafka's protocol"
	}
	return shape.String()
}

func (s setup) stream(ctx context.Context, v values, more func(sent int) bool) result {
	begun := time.Now()
	acked := must(s.writers[0].stream(ctx, s.topics[0], v, more))
	return bulkResult(acked, v.Size, time.Since(begun))
}

// deliveries measures from the start of a produce until a waiting reader has the record.
func (b *bench) deliveries() workload {
	v := newValues(cmp.Or(b.size, small))
	return workload{
		title: "from produce to a reader", clients: 1, topics: 1, values: v, isOrdered: true,
		run: func(ctx context.Context, on setup, d time.Duration) result {
			a := make(arrivals, 1)
			ctx = b.background(ctx, 1, func(ctx context.Context, _ int) error {
				return on.read(ctx, on.topics[0], on.first(), func([]byte) bool { a.report(ctx, time.Now()); return true })
			})
			written := 0
			t := target{write: func(ctx context.Context, _ int, _ []byte) (uint64, error) {
				written++
				return 0, on.writers[0].produce(ctx, on.topics[0], v.At(written-1))
			}}
			a.delays(ctx, t, time.Millisecond, 0) // waits for the reader's start
			r := a.delays(ctx, t, time.Millisecond, d)
			r.written = written
			return r
		},
	}
}

// writeThroughFailover kills the leader under a writer, and returns the longest time that a produce then takes.
func (s setup) writeThroughFailover(ctx context.Context, v values) (longest time.Duration) {
	leader := s.processes(ctx).nodes[0]
	killed := make(chan error, 1)
	// The random delay meets any phase of the heartbeats.
	defer time.AfterFunc(200*time.Millisecond+rand.N(2*time.Second), func() { killed <- leader.Kill() }).Stop()
	n := 0
	for left := 50; left > 0; n++ {
		took := timed(func() { check(s.writers[0].produceBatch(ctx, s.topics[0], v.At(n))) })
		if len(killed) > 0 {
			longest = max(longest, took)
			left--
		}
		harness.Sleep(ctx, producePause)
	}
	check(<-killed)
	v.checkStored(ctx, s.system, s.topics, s.first(), n, true)
	return longest
}
