package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
)

// How many there are of each kind of client.
const (
	producers      = 16 // unary, each with a connection
	streamers      = 4  // each one ProduceStream at a time, or one ProduceBatchStream
	tails          = 3  // ConsumeStreams that last as long as the load
	slowReaders    = 4  // ConsumeStreams read a record at a time
	stalledReaders = 10 // ConsumeStreams that are never read
	churners       = 2  // a new connection for every two calls
	abandoners     = 4  // calls abandoned at a random moment
)

// ledger tracks the produced records. Each number is produced once.
type ledger struct {
	next atomic.Uint64

	mu      sync.Mutex
	acked   map[uint64]uint64 // number → offset; guarded by mu
	highest uint64            // the offset after the last one acknowledged; guarded by mu
}

func (l *ledger) ack(number, offset uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.acked == nil {
		l.acked = make(map[uint64]uint64)
	}
	l.acked[number] = offset
	l.highest = max(l.highest, offset+1)
}

func (l *ledger) nextOffset() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.highest
}

// counts are for the progress line.
type counts struct {
	unary, streamed, read, churned, abandoned, hostile, restarts atomic.Uint64
	longest                                                      atomic.Int64 // the duration of the slowest unary produce, in ns
}

func (c *counts) String() string {
	return fmt.Sprintf("produced %d + %d in streams, read %d, %d connections, %d calls abandoned, %d attacks, %d nodes restarted",
		c.unary.Load(), c.streamed.Load(), c.read.Load(), c.churned.Load(), c.abandoned.Load(), c.hostile.Load(), c.restarts.Load())
}

type client func(ctx, load context.Context) error

// startClients starts the well-behaved clients.
func (s *soak) startClients(spawn func(string, func(ctx, load context.Context) error)) {
	var producing sync.WaitGroup
	producersDone := make(chan struct{}) // closed when nothing is produced any more
	counted := func(run client) client {
		producing.Add(1)
		return func(ctx, load context.Context) error {
			defer producing.Done()
			return run(ctx, load)
		}
	}
	for range producers {
		spawn("unary producer", counted(s.produce))
	}
	for range streamers / 2 {
		spawn("producer of a batch stream", counted(s.produceBatchStream))
		spawn("producer of a stream", counted(s.produceStream))
	}
	for range churners {
		spawn("reconnecting client", counted(s.churn))
	}
	spawn("end of producing", func(context.Context, context.Context) error {
		producing.Wait()
		close(producersDone)
		return nil
	})
	for i := range tails {
		req := &logv1.ConsumeRequest{WithBatches: i%2 == 0}
		spawn("tail", func(ctx, _ context.Context) error { return s.tail(ctx, req, producersDone) })
	}
	for range slowReaders {
		spawn("slow reader", s.readSlowly)
	}
	for range stalledReaders {
		spawn("reader that does not read", s.neverRead)
	}
	for range abandoners {
		spawn("client that abandons calls", s.abandonCalls)
	}
}

// paced calls f at regular intervals until the load context ends. The interval is chosen so that all workers of one
// kind together reach half of s.rate.
func (s *soak) paced(load context.Context, workers, recordsPerCall int, f func() error) error {
	return repeat(load, time.Second*time.Duration(workers*recordsPerCall)/time.Duration(max(s.rate/2, 1)), f)
}

// repeat calls f at intervals of d until the load context ends.
func repeat(load context.Context, d time.Duration, f func() error) error {
	tick := time.NewTicker(d)
	defer tick.Stop()
	for {
		select {
		case <-load.Done():
			return nil
		case <-tick.C:
		}
		if err := f(); err != nil {
			return err
		}
	}
}

func (s *soak) record() (number uint64, req *logv1.ProduceRequest) {
	number = s.next.Add(1) - 1
	return number, &logv1.ProduceRequest{Record: &logv1.Record{Value: harness.Value(number, nil)}}
}

func (s *soak) produceOne(ctx context.Context, client logv1.LogClient) (offset uint64, err error) {
	n, req := s.record()
	begun := time.Now()
	resp, err := client.Produce(ctx, req)
	took := time.Since(begun)
	if err != nil {
		return 0, fmt.Errorf("record %d, after %s: %w", n, took.Round(time.Millisecond), err)
	}
	for {
		old := s.counts.longest.Load()
		if int64(took) <= old || s.counts.longest.CompareAndSwap(old, int64(took)) {
			break
		}
	}
	s.ack(n, resp.GetOffset())
	s.counts.unary.Add(1)
	return resp.GetOffset(), nil
}

func (s *soak) produce(ctx, load context.Context) error {
	conn, err := harness.Naive(s.proxy.Addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	client := logv1.NewLogClient(conn)
	return s.paced(load, producers, 1, func() error {
		_, err := s.produceOne(ctx, client)
		return err
	})
}

// produceStream opens one stream after another, and sends a few hundred records on each, a few at a time.
func (s *soak) produceStream(ctx, load context.Context) error {
	const inFlight, roundsPerStream = 8, 50
	conn, err := harness.Naive(s.proxy.Addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	var stream grpc.BidiStreamingClient[logv1.ProduceRequest, logv1.ProduceResponse]
	used := 0 // rounds of sends on the current stream
	return s.paced(load, streamers, inFlight, func() (err error) {
		if stream == nil {
			stream, err = logv1.NewLogClient(conn).ProduceStream(ctx)
			if err != nil {
				return err
			}
		}
		var numbers [inFlight]uint64
		for i := range numbers {
			n, req := s.record()
			numbers[i] = n
			if err := stream.Send(req); err != nil {
				_, err = stream.Recv()
				return fmt.Errorf("record %d: %w", n, err)
			}
		}
		for _, n := range numbers {
			resp, err := stream.Recv()
			if err != nil {
				return fmt.Errorf("record %d: %w", n, err)
			}
			s.ack(n, resp.GetOffset())
			s.counts.streamed.Add(1)
		}
		used++
		if used == roundsPerStream {
			used = 0
			if err := stream.CloseSend(); err != nil {
				return err
			}
			if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
				return fmt.Errorf("expected EOF after closing the stream: %w", err)
			}
			stream = nil
		}
		return nil
	})
}

// produceBatchStream sends a few records in each message, on one stream that lasts as long as the load.
func (s *soak) produceBatchStream(ctx, load context.Context) error {
	const recordsPerMessage = 8
	conn, err := harness.Naive(s.proxy.Addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	stream, err := logv1.NewTopicsClient(conn).ProduceBatchStream(ctx)
	if err != nil {
		return err
	}
	return s.paced(load, streamers, recordsPerMessage, func() error {
		message := &logv1.TopicRecords{Topic: "default"}
		var numbers [recordsPerMessage]uint64
		for i := range numbers {
			n, req := s.record()
			numbers[i] = n
			message.Records = append(message.Records, req.GetRecord())
		}
		_ = stream.Send(message) // Recv returns the reason of a failure
		resp, err := stream.Recv()
		if err != nil {
			return fmt.Errorf("records %d: %w", numbers, err)
		}
		for i, n := range numbers {
			s.ack(n, resp.GetOffsets()[0]+uint64(i))
		}
		s.counts.streamed.Add(recordsPerMessage)
		return nil
	})
}

// churn is a client that repeatedly connects, writes a record, reads it back, and disconnects.
func (s *soak) churn(ctx, load context.Context) error {
	return s.paced(load, churners*30, 1, func() error {
		conn, err := harness.Naive(s.proxy.Addr)
		if err != nil {
			return err
		}
		defer conn.Close()
		client := logv1.NewLogClient(conn)
		off, err := s.produceOne(ctx, client)
		if err != nil {
			return err
		}
		resp, err := client.Consume(ctx, &logv1.ConsumeRequest{Offset: off})
		if err != nil {
			return fmt.Errorf("read the record just written at %d: %w", off, err)
		}
		if got := resp.GetRecord().GetOffset(); got != off {
			return fmt.Errorf("asked for offset %d, got %d", off, got)
		}
		s.counts.churned.Add(1)
		return nil
	})
}

// tail reads everything from the first record on, in order, on one stream.
func (s *soak) tail(ctx context.Context, req *logv1.ConsumeRequest, producersDone <-chan struct{}) error {
	conn, err := harness.Naive(s.proxy.Addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	reading, stop := context.WithCancel(ctx)
	defer stop()
	var next atomic.Uint64
	ended := make(chan error, 1)
	go func() { // joined below
		ended <- harness.TailWith(reading, conn, req, func(rec *logv1.Record) bool {
			next.Store(rec.GetOffset() + 1)
			s.counts.read.Add(1)
			return true
		})
	}()
	err = wait.Poll(ctx, 100*time.Millisecond, func() (bool, error) {
		select {
		case err := <-ended:
			ended <- err
			return true, fmt.Errorf("ended at %d: %w", next.Load(), err)
		case <-producersDone:
			return next.Load() >= s.nextOffset(), nil
		default:
			return false, nil
		}
	})
	stop()
	<-ended //nolint:errcheck // the error is already in err, or stop caused it
	return err
}

// stream opens one consume stream after another, each at a random offset, and lets f use each for a while.
func (s *soak) stream(ctx, load context.Context, f func(context.Context, uint64, grpc.ServerStreamingClient[logv1.ConsumeResponse]) error) error {
	for load.Err() == nil {
		err := func() error {
			conn, err := harness.Naive(s.proxy.Addr)
			if err != nil {
				return err
			}
			defer conn.Close()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			from := rand.Uint64N(s.nextOffset() + 1)
			stream, err := logv1.NewLogClient(conn).ConsumeStream(ctx, &logv1.ConsumeRequest{Offset: from})
			if err != nil {
				return err
			}
			readCtx, done := context.WithTimeout(load, time.Duration(10+rand.IntN(20))*time.Second)
			defer done()
			// Cancelling ends a Recv that waits at the end of the log. The stream does not get readCtx's deadline, because the
			// server could report it before readCtx has ended.
			defer context.AfterFunc(readCtx, cancel)()
			return f(readCtx, from, stream)
		}()
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *soak) readSlowly(ctx, load context.Context) error {
	return s.stream(ctx, load, func(readCtx context.Context, next uint64, stream grpc.ServerStreamingClient[logv1.ConsumeResponse]) error {
		for readCtx.Err() == nil {
			resp, err := stream.Recv()
			if status.Code(err) == codes.Canceled && readCtx.Err() != nil {
				return nil //nolint:nilerr // the end of the reading time cancels the stream
			}
			if err != nil {
				return fmt.Errorf("at %d: %w", next, err)
			}
			if got := resp.GetRecord().GetOffset(); got != next {
				return &harness.GapError{Want: next, Got: got}
			}
			next++
			s.counts.read.Add(1)
			harness.Sleep(readCtx, 20*time.Millisecond)
		}
		return nil
	})
}

func (s *soak) neverRead(ctx, load context.Context) error {
	return s.stream(ctx, load, func(readCtx context.Context, _ uint64, _ grpc.ServerStreamingClient[logv1.ConsumeResponse]) error {
		<-readCtx.Done()
		return nil
	})
}

// abandonCalls makes calls and abandons them at a random moment.
func (s *soak) abandonCalls(ctx, load context.Context) error {
	conn, err := harness.Naive(s.proxy.Addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	client := logv1.NewLogClient(conn)
	for load.Err() == nil {
		call, cancel := context.WithTimeout(ctx, rand.N(30*time.Millisecond))
		var err error
		switch rand.IntN(3) {
		case 0:
			_, err = client.Consume(call, &logv1.ConsumeRequest{Offset: rand.Uint64N(s.nextOffset() + 1)})
		case 1:
			var stream grpc.ServerStreamingClient[logv1.ConsumeResponse]
			stream, err = client.ConsumeStream(call, &logv1.ConsumeRequest{Offset: rand.Uint64N(s.nextOffset() + 1)})
			if err == nil {
				for err == nil {
					_, err = stream.Recv()
				}
			}
		case 2:
			_, err = client.GetOffsets(call, &logv1.GetOffsetsRequest{})
		}
		cancel()
		switch status.Code(err) {
		case codes.OK, codes.Canceled, codes.DeadlineExceeded, codes.OutOfRange:
		default:
			// Accept the errors which mean that the proxy found no node that could answer before the short deadline.
			switch apierr.ReasonOf(err) {
			case apierr.ReasonNotSent, apierr.ReasonNotRead, apierr.ReasonBehind, apierr.ReasonDraining:
			default:
				return fmt.Errorf("unexpected error of an abandoned call: %w", err)
			}
		}
		s.counts.abandoned.Add(1)
		harness.Sleep(load, 50*time.Millisecond)
	}
	return nil
}
