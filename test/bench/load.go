package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/test/bench/internal/work"
	"github.com/logd-io/logd/test/harness"
)

// The names of targets.
const (
	direct    = "direct"
	logproxy  = "logproxy"
	nginx     = "nginx"
	haproxy   = "haproxy"
	tunnel    = "tunnel"
	jetStream = "jetstream"
	etcd      = "etcd"
	old       = "old"
	current   = "new"
	limit     = "limit" // the minimal pipeline

	listener   = "listener" // logproxy's Kafka listener
	kafkaFsync = "kafka-fsync"
	kafka      = "kafka"
)

// selectable lists the usual values of -targets.
var selectable = []string{direct, logproxy, nginx, haproxy, jetStream, etcd}

// The usual sizes of records, in bytes.
const small, large = 100, 1024

// target is a replicated log together with one way of reaching it. What a system cannot do is nil.
type target struct {
	name   string
	versus []string           // the targets by which its figures are divided
	nodes  []*harness.Process // the leader first
	proxy  *harness.Process

	// next returns how many records were ever written.
	next func(context.Context) (uint64, error)
	// write waits for the acknowledgement of one record. Clients with different numbers write concurrently.
	write func(ctx context.Context, client int, record []byte) (offset uint64, err error)
	// get returns a record that a client has written. Without get, the offsets of write are ignored.
	get func(ctx context.Context, client int, offset uint64) ([]byte, error)
	// stream writes random records while more returns true, with at most client.DefaultWindow records in flight.
	stream func(ctx context.Context, size int, more func(sent int) bool) (acked int, err error)
	// read passes records to more in order, until that returns false.
	read func(ctx context.Context, from uint64, more func(record []byte) bool) error
	// queue creates a queue that lasts until the end of the scope.
	queue func(ctx context.Context, from uint64, workers int) queue
	// keys prepares the log for reads and writes by key.
	keys func(context.Context) keyStore
}

const clientsCPU, serversCPU = "CPU: clients", "all servers"

// cpu returns the CPU time that the target's processes and the clients have used, in µs.
func (t target) cpu() figures {
	sum := func(processes ...*harness.Process) (total float64) {
		for _, p := range processes {
			if p != nil && p.IsRunning() {
				total += float64(must(p.CPU()).Microseconds())
			}
		}
		return total
	}
	nodes := sum(t.nodes...)
	proxy := sum(t.proxy)
	clients := float64(must(harness.CPU(os.Getpid())).Microseconds())
	used := figures{{clientsCPU, clients}, {serversCPU, nodes + proxy}, {"leader", sum(t.nodes[0])}, {"followers", sum(t.nodes[1:]...)}}
	if t.proxy != nil {
		used = append(used, figures{{"proxy", proxy}}...)
	}
	return used
}

// charge adds the CPU time per record to the result of run.
func (t target) charge(run func() result) result {
	before := t.cpu()
	r := run()
	for i, f := range t.cpu() {
		f.value = (f.value - before[i].value) / float64(r.records)
		r.extra = append(r.extra, f)
	}
	return r
}

// result is the work that a load has completed.
type result struct {
	records   int
	elapsed   time.Duration
	latencies []time.Duration // none for a stream
	extra     figures
	written   int         // records that the load has added to the log
	last      []lastWrite // by client
}

// bulkResult is the result of n records of one size, with their rate in bytes.
func bulkResult(n, size int, elapsed time.Duration) result {
	return result{records: n, elapsed: elapsed, written: n, extra: figures{{bulkRate, mib(int64(n*size)) / elapsed.Seconds()}}}
}

// lastWrite is a client's newest acknowledged record.
type lastWrite struct {
	record []byte
	next   uint64 // the offset after it; 0: there is none
}

const p50 = "p50 ms"

func (r result) figures() figures {
	if r.records == 0 {
		check(errors.New("no record was completed: raise -time"))
	}
	fs := figures{{"records/s", float64(r.records) / r.elapsed.Seconds()}}
	if r.latencies != nil {
		fs = append(fs, figures{{p50, ms(percentile(r.latencies, 50))}, {"p99 ms", ms(percentile(r.latencies, 99))}}...)
	}
	return append(fs, r.extra...)
}

// load keeps a target busy for about d.
type load func(ctx context.Context, t target, d time.Duration) result

// run puts the load on a target, and adds the CPU time per record to the result. It fails unless the log has exactly
// the acknowledged records. That check is not charged to the target.
func (l load) run(ctx context.Context, t target, d time.Duration) result {
	start := must(t.next(ctx))
	r := t.charge(func() result { return l(ctx, t, d) })
	if grown := must(t.next(ctx)) - start; grown != uint64(r.written) {
		check(fmt.Errorf("%d records were acknowledged, and the log grew by %d", r.written, grown))
	}
	for client, last := range r.last {
		if last.next > 0 && !bytes.Equal(must(t.get(ctx, client, last.next-1)), last.record) {
			check(fmt.Errorf("the record at offset %d differs from the acknowledged record", last.next-1))
		}
	}
	return r
}

// on returns a contender for each target.
func (l load) on(ctx context.Context, targets []target) (contenders []contender) {
	for _, t := range targets {
		contenders = append(contenders, contender{t.name, t.versus, func(d time.Duration) figures { return l.run(ctx, t, d).figures() }})
	}
	return contenders
}

// compare prints the table of one load on several targets.
func (b *bench) compare(ctx context.Context, title string, targets []target, l load) {
	printTable(title, b.interleave(ctx, l.on(ctx, targets))...)
}

// newRecords returns n different records, which no disk can compress.
func newRecords(n, size int) [][]byte {
	random := rand.NewChaCha8([32]byte{})
	records := make([][]byte, n)
	for i := range records {
		records[i] = make([]byte, size)
		_, _ = random.Read(records[i]) // never fails
	}
	return records
}

// closedLoop lets each client make one call at a time for d, and waits for the last response.
func closedLoop(ctx context.Context, clients int, d time.Duration, call func(ctx context.Context, client int) error) (result, error) {
	begun := time.Now()
	took, err := work.ClosedLoop(ctx, clients, d, call)
	return result{records: len(took), elapsed: time.Since(begun), latencies: took}, err
}

// calls is the load of clients that write one record at a time.
func calls(clients, size int) load {
	return func(ctx context.Context, t target, d time.Duration) result {
		records := newRecords(clients, size)
		last := make([]lastWrite, clients)
		r := must(closedLoop(ctx, clients, d, func(ctx context.Context, i int) error {
			binary.LittleEndian.PutUint64(records[i], rand.Uint64())
			offset, err := t.write(ctx, i, records[i])
			if err != nil || t.get == nil {
				return err
			}
			if offset < last[i].next {
				return fmt.Errorf("a record got offset %d after one that got %d", offset, last[i].next-1)
			}
			last[i] = lastWrite{records[i], offset + 1}
			return nil
		}))
		r.written, r.last = r.records, last
		return r
	}
}

// randomCalls is an open loop: it starts calls without waiting for responses. A call counts from its planned start.
func randomCalls(perSecond float64, size int) load {
	return func(ctx context.Context, t target, d time.Duration) result {
		var plan []time.Duration
		for at := time.Duration(0); at < d; at += time.Duration(rand.ExpFloat64() * float64(time.Second) / perSecond) {
			plan = append(plan, at)
		}
		var g errgroup.Group
		records := newRecords(len(plan), size)
		took := make([]time.Duration, len(plan))
		begun := time.Now()
		for i, at := range plan {
			time.Sleep(at - time.Since(begun))
			g.Go(func() error {
				_, err := t.write(ctx, i, records[i])
				took[i] = time.Since(begun) - at
				return err
			})
		}
		check(g.Wait())
		return result{records: len(plan), elapsed: time.Since(begun), latencies: took, written: len(plan)}
	}
}

func (b *bench) unary(ctx context.Context, targets []target, inFlight []int, sizes ...int) {
	for _, size := range flagOr(b.size, sizes...) {
		for _, n := range flagOr(b.calls, inFlight...) {
			b.compare(ctx, fmt.Sprintf("%d in flight, %d B", n, size), targets, calls(n, size))
		}
	}
}

func (b *bench) produceStream(ctx context.Context, targets []target, sizes ...int) {
	for _, size := range flagOr(b.size, sizes...) {
		b.compare(ctx, fmt.Sprintf("one Producer, %d B", size), targets, streaming(size))
	}
}

// streaming is the load of one stream of produces.
func streaming(size int) load {
	return func(ctx context.Context, t target, d time.Duration) result {
		begun := time.Now()
		acked := must(t.stream(ctx, size, work.During(d)))
		return result{records: acked, elapsed: time.Since(begun), written: acked}
	}
}

func (b *bench) consumeStream(ctx context.Context, targets []target, sizes ...int) {
	for _, size := range flagOr(b.size, sizes...) {
		n := 1 + int(float64(min(600_000, 256_000_000/size))*b.time.Seconds()) // a fast reader reads them several times
		fill(ctx, n, size, targets...)
		b.compare(ctx, fmt.Sprintf("one reader, %d B", size), targets, func(ctx context.Context, t target, d time.Duration) result {
			from := must(t.next(ctx)) - uint64(n)
			passes := must(closedLoop(ctx, 1, d, func(ctx context.Context, _ int) error { return t.readCount(ctx, from, n) }))
			return result{records: passes.records * n, elapsed: passes.elapsed}
		})
	}
}

func (t target) readCount(ctx context.Context, from uint64, n int) error {
	return t.read(ctx, from, func([]byte) bool { n--; return n > 0 })
}

// fill appends n records to each log. Of several targets that share a log, the first writes them.
func fill(ctx context.Context, n, size int, targets ...target) {
	var before []uint64
	for _, t := range targets {
		before = append(before, must(t.next(ctx)))
	}
	for i, t := range targets {
		if must(t.next(ctx)) == before[i] {
			must(t.stream(ctx, size, work.UpTo(n)))
		}
	}
}

// arrivals carries the times at which receivers got their records.
type arrivals chan time.Time

func (a arrivals) report(ctx context.Context, at time.Time) {
	select {
	case a <- at:
	case <-ctx.Done():
	}
}

// delays measures from the start of each produce until its record arrives. Only one record is in flight, so that a
// target with a lower rate is not charged for a backlog too.
func (a arrivals) delays(ctx context.Context, t target, pause, d time.Duration) result {
	var acked, arrived []time.Duration
	record := newRecords(1, small)[0]
	begun := time.Now()
	for len(arrived) == 0 || time.Since(begun) < d {
		time.Sleep(pause)
		sent := time.Now()
		must(t.write(ctx, 0, record))
		acked = append(acked, time.Since(sent))
		select {
		case at := <-a:
			arrived = append(arrived, at.Sub(sent))
		case <-ctx.Done():
			check(ctx.Err())
		}
	}
	return result{
		records: len(arrived), elapsed: time.Since(begun), latencies: arrived, written: len(acked),
		extra: figures{{"ack p50 ms", ms(percentile(acked, 50))}},
	}
}

// tail measures how long a record takes to reach a reader at the end of the log.
func (b *bench) tail(ctx context.Context, targets []target, pause time.Duration) {
	b.compare(ctx, "from produce to a reader", targets, func(ctx context.Context, t target, d time.Duration) result {
		end := must(t.next(ctx))
		a := make(arrivals, 1)
		ctx = b.background(ctx, 1, func(ctx context.Context, _ int) error {
			return t.read(ctx, end, func([]byte) bool { a.report(ctx, time.Now()); return true })
		})
		first := a.delays(ctx, t, pause, 0) // waits for the reader's start
		r := a.delays(ctx, t, pause, d)
		r.written += first.written
		return r
	})
}
