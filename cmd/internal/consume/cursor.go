package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/leaderconn"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// CursorOptions says which cursor to read, and where its records go.
type CursorOptions struct {
	Consumer  record.Consumer
	Follow    bool // wait for new records at the end of the topic
	Ownership client.FollowOptions
	Limit     uint64    // the most records to write; 0: no limit
	Out       io.Writer // a file is synced before each commit
	Line      func(partition *uint32, r *logv1.Record) ([]byte, error)
	Warnf     func(format string, args ...any)
	// IsImpatient ends the run once the reader of a pipe has taken nothing for the connection's timeout.
	IsImpatient bool
}

// cursorPrinter is one run of Cursor. One goroutine writes the records of a stream to Out without buffering.
// Another goroutine periodically commits the cursor up to the last delivered record.
type cursorPrinter struct {
	CursorOptions
	connect *cli.Connect
	leader  *leaderconn.Client
	cursor  *client.Cursor
	out     *output

	end            *topicEnd     // nil with Follow
	skipped        atomic.Uint64 // the unread records that retention has deleted
	isPartitioned  atomic.Bool   // a record has come with its partition
	standbyWarning sync.Once

	commitMu  sync.Mutex
	committed string      // guarded by commitMu; the token of the last commit, also if that got CURSOR_MOVED
	isFenced  atomic.Bool // the last commit got CURSOR_MOVED, and the stream has yet to react

	writeMu   sync.Mutex
	printed   uint64 // guarded by writeMu
	isStalled bool   // guarded by writeMu; the reader of the pipe has exceeded the timeout
}

// Cursor writes the records from a cursor on, and commits those that it has delivered. Delivery is at-least-once.
// It fails if the reader of a pipe leaves records behind, and at the end if retention has deleted unread records.
func Cursor(ctx context.Context, connect *cli.Connect, o CursorOptions) error {
	leader, err := connect.DialLeader()
	if err != nil {
		return err
	}
	defer leader.Close()
	p := newCursorPrinter(connect, leader, o)
	if err := p.runToEnd(ctx); err != nil || p.skipped.Load() == 0 || ctx.Err() != nil {
		return err
	}
	return fmt.Errorf("the output lacks %d records, which retention deleted before %s read them. The next run goes on after them; "+
		"read more often, or raise the topic's retention with logd topic set", p.skipped.Load(), p.Consumer)
}

func newCursorPrinter(connect *cli.Connect, leader *leaderconn.Client, o CursorOptions) *cursorPrinter {
	return &cursorPrinter{
		CursorOptions: o, connect: connect, leader: leader, cursor: leader.Topic(o.Consumer.Topic).WithTimes().Cursor(o.Consumer.Name),
		out: &output{w: o.Out, stream: cli.OutputStream(o.Out), delivered: spans{}},
	}
}

// runToEnd is run, but also prints the records behind an open transaction, or fails and names that.
func (p *cursorPrinter) runToEnd(ctx context.Context) error {
	if err := p.run(ctx); err != nil || p.Follow || !p.end.hasOpen {
		return err
	}
	if ctx.Err() != nil || p.isAtLimit() {
		return nil //nolint:nilerr // an interrupt is no failure
	}
	// A scan of the newest record waits until no acknowledged one is held.
	newest := client.Range{NewestFirst: true, Limit: 1}
	if err := p.leader.Topic(p.Consumer.Topic).ScanPartitions(ctx, newest, func(*uint32, *logv1.Record) error { return nil }); err != nil {
		return err
	}
	return p.run(ctx)
}

func (p *cursorPrinter) run(ctx context.Context) error {
	if hasWork, err := p.prepare(ctx); err != nil || !hasWork {
		return err
	}
	// SIGPIPE would end the process before it has committed what the reader took.
	cli.SurviveClosedPipes()
	return p.printAndCommit(ctx)
}

// printAndCommit runs the two goroutines. The stream stays open until the last commit is durable, so that the next reader
// of the cursor gets no redelivery.
func (p *cursorPrinter) printAndCommit(ctx context.Context) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	// An interrupt ends only the printing.
	streamCtx, release := context.WithCancel(context.WithoutCancel(ctx))
	defer release()
	printCtx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	reader.Go(func() {
		err := p.cursor.Follow(streamCtx, p.Ownership, func(res *logv1.ConsumeResponse) error {
			err := p.print(printCtx, res)
			if err != nil && apierr.ReasonOf(err) != apierr.ReasonCursorMoved { // after that one, Follow opens a new stream
				stop(err)
				<-streamCtx.Done()
			}
			return err
		})
		stop(err)
	})
	stop(p.commitLoop(printCtx))
	cause := context.Cause(printCtx)
	isBroken := errors.Is(cause, syscall.EPIPE)
	err := p.commitLast(streamCtx, isBroken)
	switch {
	case ctx.Err() != nil, isBroken, errors.Is(cause, errEnd):
		return err
	case errors.Is(cause, errStalled):
		return errors.Join(cause, err)
	}
	return cmp.Or(err, cause)
}

// errEnd ends the reading after the last record to print.
var errEnd = errors.New("end of range")

// print writes a record unless ctx has ended. It returns errEnd if no record is to follow.
func (p *cursorPrinter) print(ctx context.Context, res *logv1.ConsumeResponse) error {
	if err := p.checkFence(ctx); err != nil {
		return err
	}
	p.writeMu.Lock()
	defer p.writeMu.Unlock()
	// ctx is checked under writeMu, so no line can follow the last commit.
	if ctx.Err() != nil || !p.Follow && p.end.isBefore(res) {
		return errEnd
	}
	if res.Partition != nil {
		p.isPartitioned.Store(true)
	}
	offset := res.GetRecord().GetOffset()
	if res.GetSkipped() > 0 {
		p.skipped.Add(res.GetSkipped())
		place := fmt.Sprintf("before offset %d", offset)
		if p.isPartitioned.Load() { // they may have been in any partition
			place = "of " + p.Consumer.Topic
		}
		p.Warnf("retention has deleted %d unread records %s", res.GetSkipped(), place)
	}
	text, err := p.Line(res.Partition, res.GetRecord())
	if err != nil {
		return err
	}
	p.printed++
	isLast := p.isAtLimit() || !p.Follow && p.end.reach(res)
	if !isLast {
		return p.out.write(text, res.GetPartition(), offset, res.GetDone())
	}
	// The last line goes into an empty pipe. A reader with a buffer comes back for it only after it has processed the
	// other lines, so its death is noticed even if the whole output fits into that buffer.
	if err := p.awaitReader(ctx); err != nil {
		return err
	}
	if err := p.out.write(text, res.GetPartition(), offset, res.GetDone()); err != nil {
		return err
	}
	return cmp.Or(p.awaitReader(ctx), errEnd)
}

func (p *cursorPrinter) isAtLimit() bool { return p.Limit > 0 && p.printed >= p.Limit }

var errStalled = errors.New("the reader of the pipe has taken nothing")

// awaitReader waits until the reader of a pipe has taken all lines. The caller holds writeMu.
func (p *cursorPrinter) awaitReader(ctx context.Context) error {
	if !p.isStalled {
		err := p.out.drain(ctx, p.connect.Timeout)
		if !errors.Is(err, context.DeadlineExceeded) {
			return err
		}
		p.isStalled = true
		if p.IsImpatient {
			return fmt.Errorf("%w for %v (-timeout)", errStalled, p.connect.Timeout)
		}
		// The reader may be waiting for this process to exit.
		p.Warnf("waiting for the reader of the pipe to take its records; -timeout limits that wait")
	}
	return p.out.drain(ctx, math.MaxInt64)
}

// topicOf returns the name to which a partition's offsets belong.
func (p *cursorPrinter) topicOf(partition uint32) string {
	if !p.isPartitioned.Load() {
		return p.Consumer.Topic
	}
	return record.PartitionName(p.Consumer.Topic, int(partition))
}

// ofPartition returns the words that follow an offset in a warning.
func (p *cursorPrinter) ofPartition(partition uint32) string {
	if !p.isPartitioned.Load() {
		return ""
	}
	return " of " + p.topicOf(partition)
}
