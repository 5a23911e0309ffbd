package harness

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Load is a set of simple producers that write numbered records. Each writes one at a time and
// never retries. Every number is written once, so that the log can be compared with the
// acknowledgements.
type Load struct {
	Producers int
	Total     uint64   // the number of records; 0: no limit until Stop
	Text      []string // lines that the records contain in turn
	Topics    []string // topics that the records go to in turn, named as for InTopic; none: the unnamed log
	Pace      func()   // if set, a producer calls it before each record

	next    atomic.Uint64
	acked   atomic.Uint64
	failed  atomic.Uint64
	longest atomic.Int64 // the longest call in nanoseconds
	stopped atomic.Bool

	mu      sync.Mutex
	offsets map[uint64]uint64 // number → offset; guarded by mu
	errs    []error           // the first few; guarded by mu
}

// maxErrors is how many errors of producers are kept.
const maxErrors = 5

// Run produces through the connections in turn. It blocks until all records have an answer or ctx
// ends.
func (l *Load) Run(ctx context.Context, conns ...grpc.ClientConnInterface) {
	l.mu.Lock()
	if l.offsets == nil {
		l.offsets = make(map[uint64]uint64)
	}
	l.mu.Unlock()
	var wg sync.WaitGroup
	for i := range l.Producers {
		wg.Go(func() { l.produce(ctx, conns[i%len(conns)]) })
	}
	wg.Wait()
}

func (l *Load) produce(ctx context.Context, conn grpc.ClientConnInterface) {
	for ctx.Err() == nil && !l.stopped.Load() {
		if l.Pace != nil {
			l.Pace()
		}
		n := l.next.Add(1) - 1
		if l.Total > 0 && n >= l.Total {
			return
		}
		client := logv1.NewLogClient(InTopic(conn, l.topicOf(n)))
		start := time.Now()
		resp, err := client.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: Value(n, l.Text)}})
		took := time.Since(start)
		if err != nil {
			l.fail(fmt.Errorf("record %d, after %s: %w", n, took.Round(time.Millisecond), err))
			continue
		}
		l.acked.Add(1)
		for {
			old := l.longest.Load()
			if int64(took) <= old || l.longest.CompareAndSwap(old, int64(took)) {
				break
			}
		}
		l.mu.Lock()
		l.offsets[n] = resp.GetOffset()
		l.mu.Unlock()
	}
}

// topicOf returns the topic of record number n.
func (l *Load) topicOf(n uint64) string {
	if len(l.Topics) == 0 {
		return ""
	}
	return l.Topics[n%uint64(len(l.Topics))]
}

func (l *Load) fail(err error) {
	l.failed.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.errs) < maxErrors {
		l.errs = append(l.errs, err)
	}
}

// Stop makes the producers end after their current call.
func (l *Load) Stop() { l.stopped.Store(true) }

// Produced returns how many records were sent.
func (l *Load) Produced() uint64 {
	if n := l.next.Load(); l.Total == 0 || n < l.Total {
		return n
	}
	return l.Total
}

// Acked returns how many records were acknowledged.
func (l *Load) Acked() uint64 { return l.acked.Load() }

// Failed returns how many records failed.
func (l *Load) Failed() uint64 { return l.failed.Load() }

// LongestWait returns how long the slowest acknowledged call took.
func (l *Load) LongestWait() time.Duration { return time.Duration(l.longest.Load()) }

// Err returns the first errors of the producers.
func (l *Load) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Join(l.errs...)
}

// Offsets maps the number of each acknowledged record of the unnamed log to its offset.
func (l *Load) Offsets() map[uint64]uint64 { return l.OffsetsIn("") }

// OffsetsIn is like Offsets, for one of the topics in l.Topics.
func (l *Load) OffsetsIn(topic string) map[uint64]uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := make(map[uint64]uint64, len(l.offsets))
	for n, off := range l.offsets {
		if l.topicOf(n) == topic {
			m[n] = off
		}
	}
	return m
}

// Value returns the value of record number n.
func Value(n uint64, text []string) []byte {
	line := ""
	if len(text) > 0 {
		line = text[n%uint64(len(text))]
	}
	return fmt.Appendf(nil, "%010d %s", n, line)
}

// Number extracts the record number from a value that Value has built.
func Number(value []byte) (uint64, error) {
	head, _, ok := strings.Cut(string(value), " ")
	if !ok {
		return 0, fmt.Errorf("value %.40q has no number", value)
	}
	return strconv.ParseUint(head, 10, 64)
}

// Tail reads the log, starting at the given offset, and passes each record to f. It blocks until f returns false, ctx
// ends or the stream fails. It returns a *GapError if a record does not have the next offset.
func Tail(ctx context.Context, conn grpc.ClientConnInterface, from uint64, f func(*logv1.Record) (more bool)) error {
	return TailWith(ctx, conn, &logv1.ConsumeRequest{Offset: from}, f)
}

// TailWith is Tail with a request, which may ask for batches.
func TailWith(ctx context.Context, conn grpc.ClientConnInterface, req *logv1.ConsumeRequest, f func(*logv1.Record) (more bool)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := logv1.NewLogClient(conn).ConsumeStream(ctx, req)
	if err != nil {
		return err
	}
	want := req.GetOffset()
	for {
		resp, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return errors.New("the server ended the stream")
		case err != nil:
			return err
		}
		for _, rec := range RecordsOf(resp) {
			if rec.GetOffset() != want {
				return &GapError{Want: want, Got: rec.GetOffset()}
			}
			if !f(rec) {
				return nil
			}
			want++
		}
	}
}

// RecordsOf returns the batch of a response, or else its one record.
func RecordsOf(resp *logv1.ConsumeResponse) []*logv1.Record {
	if batch := resp.GetRecords(); len(batch) > 0 {
		return batch
	}
	return []*logv1.Record{resp.GetRecord()}
}

// GapError reports that a stream did not continue with the next offset.
type GapError struct{ Want, Got uint64 }

func (e *GapError) Error() string {
	return fmt.Sprintf("the stream continued at offset %d instead of %d", e.Got, e.Want)
}

// NextOffset returns the next offset of the log by a linearizable read.
func NextOffset(ctx context.Context, conn grpc.ClientConnInterface) (uint64, error) {
	_, err := logv1.NewLogClient(conn).Consume(ctx, &logv1.ConsumeRequest{Offset: math.MaxUint64, Linearizable: true})
	info, _ := apierr.From(err)
	if next, ok := info.Uint(apierr.KeyNext); ok && info.Reason == apierr.ReasonOutOfRange {
		return next, nil
	}
	return 0, fmt.Errorf("get the next offset: %w", err)
}

// ReadAll reads the whole log up to the current next offset.
func ReadAll(ctx context.Context, conn grpc.ClientConnInterface) ([]*logv1.Record, error) {
	off, err := logv1.NewLogClient(conn).GetOffsets(ctx, &logv1.GetOffsetsRequest{})
	if err != nil {
		return nil, err
	}
	return ReadTo(ctx, conn, off.GetLowest(), off.GetNext())
}

// ReadTo reads the records in [from, next). It waits for records that do not exist yet.
func ReadTo(ctx context.Context, conn grpc.ClientConnInterface, from, next uint64) ([]*logv1.Record, error) {
	if from >= next {
		return nil, nil
	}
	recs := make([]*logv1.Record, 0, next-from)
	err := Tail(ctx, conn, from, func(rec *logv1.Record) bool {
		recs = append(recs, rec)
		return rec.GetOffset()+1 < next
	})
	if status.Code(err) == codes.Canceled && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return recs, err
}

// Verdict is the result of comparing a log with the acknowledgements.
type Verdict struct {
	InLog      uint64 // numbered records in the log
	Lost       uint64 // acknowledged records that are not in the log at the acknowledged offset
	Duplicates uint64 // records whose number also appears earlier in the log
}

// Check compares a whole log, read from offset 0, with the acknowledgements.
func Check(recs []*logv1.Record, acked map[uint64]uint64) (Verdict, error) {
	var v Verdict
	at := make(map[uint64]uint64, len(recs))
	for i, rec := range recs {
		if rec.GetOffset() != uint64(i) {
			return v, &GapError{Want: uint64(i), Got: rec.GetOffset()}
		}
		n, err := Number(rec.GetValue())
		if err != nil {
			return v, fmt.Errorf("offset %d: %w", rec.GetOffset(), err)
		}
		v.InLog++
		if _, twice := at[n]; twice {
			v.Duplicates++
			continue
		}
		at[n] = rec.GetOffset()
	}
	for n, off := range acked {
		if got, ok := at[n]; !ok || got != off {
			v.Lost++
		}
	}
	return v, nil
}
