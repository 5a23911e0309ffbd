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
	"time"

	"github.com/logd-io/logd/internal/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/record"
)

// CursorOptions says which cursor to read, and where its records go.
type CursorOptions struct {
	Consumer  record.Consumer
	Follow    bool // wait for new records at the end of the topic
	Ownership client.FollowOptions
	Limit     uint64    // the most records to write; 0: no limit
	Out       io.Writer // a file is synced before each commit
	Line      func(*logv1.Record) ([]byte, error)
	Warnf     func(format string, args ...any)
}

// commitInterval is the time between two commits of a cursor.
const commitInterval = 200 * time.Millisecond

// cursorPrinter is one run of Cursor. One goroutine writes each record of a stream to Out without buffering.
// Another goroutine periodically commits the cursor up to the last delivered record.
type cursorPrinter struct {
	CursorOptions
	connect *cli.Connect

	cursor     *client.Cursor
	stopOffset uint64 // the offset at which to stop
	out        *output
	committed  string // the token of the last commit
	isMoved    bool   // the last commit failed with CURSOR_MOVED

	refused atomic.Pointer[string] // the token of such a commit, until the stream has noticed it

	writeMu   sync.Mutex
	printed   uint64 // guarded by writeMu
	isStalled bool   // guarded by writeMu; the reader of the pipe has exceeded the timeout
}

// Cursor writes the records from a cursor's offset on, and commits those that it has delivered. Delivery is at-least-once.
func Cursor(ctx context.Context, connect *cli.Connect, o CursorOptions) error {
	p := &cursorPrinter{CursorOptions: o, connect: connect}
	if hasWork, err := p.findStopOffset(ctx); err != nil || !hasWork {
		return err
	}
	leader, err := p.connect.DialLeader()
	if err != nil {
		return err
	}
	defer leader.Close()
	p.cursor = leader.Topic(p.Consumer.Topic).WithTimes().Cursor(p.Consumer.Name)
	// SIGPIPE would end the process before it has committed what the reader took.
	cli.SurviveClosedPipes()
	return p.stream(ctx)
}

// findStopOffset sets p.stopOffset, and returns whether there may be records to print. It creates the cursor if it is missing.
func (p *cursorPrinter) findStopOffset(ctx context.Context) (hasWork bool, err error) {
	err = p.connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) error {
		topic := leader.Topic(p.Consumer.Topic)
		first, err := topic.Cursor(p.Consumer.Name).Next(ctx, "", 0)
		if first.GetRecord() == nil && first.GetSkipped() > 0 && !p.Follow {
			p.Warnf("retention has deleted all %d unread records", first.GetSkipped())
		}
		hasWork = p.Follow || first.GetRecord() != nil
		p.stopOffset = math.MaxUint64
		if err != nil || p.Follow {
			return err
		}
		described, err := topic.Describe(ctx)
		p.stopOffset = described.GetNext()
		return err
	})
	return hasWork, err
}

// stream prints and commits records. The stream stays open until the last commit is durable, so that the
// next owner of an exclusive cursor gets no redelivery.
func (p *cursorPrinter) stream(ctx context.Context) error {
	p.out = &output{w: p.Out, stream: cli.OutputStream(p.Out)}
	var reader sync.WaitGroup
	defer reader.Wait()
	// An interrupt ends only the printing. The last commit still needs the stream's context.
	streamCtx, release := context.WithCancel(context.WithoutCancel(ctx))
	defer release()
	printCtx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	reader.Go(func() {
		stop(p.cursor.Follow(streamCtx, p.Ownership, func(res *logv1.ConsumeResponse) error {
			if p.isFenced(res.GetDone()) {
				return apierr.CursorMoved{Topic: p.Consumer.Topic, Cursor: p.Consumer.Name} // Follow opens a new stream
			}
			if err := p.print(printCtx, res); err != nil {
				stop(err)
				// Returning an error would close the stream, and give up the cursor's ownership before the last commit.
				<-streamCtx.Done()
			}
			return nil
		}))
	})
	stop(p.commitLoop(printCtx))
	cause := context.Cause(printCtx)
	isBroken := errors.Is(cause, syscall.EPIPE)
	err := p.commitLast(streamCtx, isBroken)
	if ctx.Err() == nil && !errors.Is(cause, errEnd) && !isBroken {
		return cmp.Or(err, cause)
	}
	return err
}

// isFenced reports, once, that a commit for the stream of this token was refused. The stream's own error comes only after
// the records in its buffers, which a new owner is printing too.
func (p *cursorPrinter) isFenced(done string) bool {
	refused := p.refused.Swap(nil)
	if refused == nil {
		return false
	}
	old, oldErr := record.ParseToken("done", *refused)
	current, err := record.ParseToken("done", done)
	return oldErr == nil && err == nil && record.IsSameConsumer(old.Epoch, current.Epoch)
}

// errEnd ends the reading after the last record to print.
var errEnd = errors.New("end of range")

// print writes a record unless ctx has ended. It returns errEnd if no record is to follow.
func (p *cursorPrinter) print(ctx context.Context, res *logv1.ConsumeResponse) error {
	p.writeMu.Lock()
	defer p.writeMu.Unlock()
	offset := res.GetRecord().GetOffset()
	// ctx is checked under writeMu, so no line can follow the last commit.
	if ctx.Err() != nil || offset >= p.stopOffset {
		return errEnd
	}
	if res.GetSkipped() > 0 {
		p.Warnf("retention has deleted %d unread records before offset %d", res.GetSkipped(), offset)
	}
	text, err := p.Line(res.GetRecord())
	if err != nil {
		return err
	}
	p.printed++
	if p.printed != p.Limit && offset+1 != p.stopOffset {
		return p.out.write(text, offset, res.GetDone())
	}
	// The last line goes into an empty pipe. A reader with a buffer comes back for it only after it has processed the
	// other lines, so its death is noticed even if the whole output fits into that buffer.
	if err := p.awaitReader(ctx); err != nil {
		return err
	}
	if err := p.out.write(text, offset, res.GetDone()); err != nil {
		return err
	}
	if err := p.awaitReader(ctx); err != nil {
		return err
	}
	return errEnd
}

// awaitReader waits until the reader of a pipe has taken all lines. It gives up on a stalled reader, which may be
// waiting for this process to exit. The caller holds writeMu.
func (p *cursorPrinter) awaitReader(ctx context.Context) error {
	if p.isStalled {
		return nil
	}
	err := p.out.drain(ctx, p.connect.Timeout)
	p.isStalled = errors.Is(err, context.DeadlineExceeded)
	if p.isStalled {
		return nil
	}
	return err
}

// commitLoop commits at commitInterval, and returns why the command ends.
func (p *cursorPrinter) commitLoop(ctx context.Context) (err error) {
	tick := time.NewTicker(commitInterval)
	defer tick.Stop()
	for err == nil {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		switch delivered, _ := p.out.progress(); {
		case p.Follow && p.out.stream.Pipe().Closed:
			// On a quiet topic no write would notice that the reader has gone.
			err = syscall.EPIPE
		case p.Follow:
			err = p.commit(ctx, delivered.done) // waits for the server as long as the stream does
		case delivered.done != p.committed:
			err = p.commitWithTimeout(ctx, delivered.done)
		default:
			err = p.checkEnd(ctx)
		}
	}
	return err
}

// checkEnd returns errEnd if another consumer or a rewind has left nothing to print.
func (p *cursorPrinter) checkEnd(ctx context.Context) error {
	return p.connect.RetryWhileNotLeader(ctx, func(ctx context.Context) error {
		c, err := p.cursor.Describe(ctx)
		if err == nil && (c.GetLag() == 0 || c.GetNext() >= p.stopOffset) {
			return errEnd
		}
		return err
	})
}

// commitLast commits twice: first the lines that are already delivered, and then the rest. The first commit is needed
// because a full pipe may block a write until the user kills the process. isBroken says that the pipe has no reader.
func (p *cursorPrinter) commitLast(ctx context.Context, isBroken bool) error {
	delivered, _ := p.out.progress()
	if err := p.commitWithTimeout(ctx, delivered.done); err != nil {
		if isBroken {
			p.reportBrokenPipe(delivered)
		}
		return err
	}
	// Wait for a write in flight. Its line would otherwise be printed, and left out of the commit.
	p.writeMu.Lock()
	defer p.writeMu.Unlock()
	waitCtx, cancel := context.WithTimeout(ctx, p.connect.Timeout)
	defer cancel()
	if err := p.awaitReader(waitCtx); errors.Is(err, syscall.EPIPE) {
		isBroken = true
	}
	delivered, waiting := p.out.progress()
	switch {
	case isBroken:
		p.reportBrokenPipe(delivered)
	case waiting.done != "":
		p.Warnf("offsets %d to %d are still in the pipe after %v (-timeout), and are committed unread. If the reader fails, rewind the cursor:\n%s",
			waiting.first, waiting.last, p.connect.Timeout, p.rewindCommand(waiting.first))
		delivered = waiting
	}
	return p.commitWithTimeout(ctx, delivered.done)
}

func (p *cursorPrinter) reportBrokenPipe(delivered span) {
	if delivered.done == "" {
		p.Warnf("broken pipe: the reader exited before it took a record, so the cursor has not moved")
		return
	}
	p.Warnf("broken pipe: the reader took offsets %d to %d and exited, and may not have processed them all. The next run resumes at offset %d.\n"+
		"Rewind the cursor to the first unprocessed record. This redelivers all of them:\n%s",
		delivered.first, delivered.last, delivered.last+1, p.rewindCommand(delivered.first))
}

func (p *cursorPrinter) rewindCommand(offset uint64) string {
	return fmt.Sprintf("    logd cursor rewind -topic %s -to %d %s", p.Consumer.Topic, offset, cli.NameArg(p.Consumer.Name))
}

func (p *cursorPrinter) commitWithTimeout(ctx context.Context, done string) error {
	ctx, cancel := context.WithTimeout(ctx, p.connect.Timeout)
	defer cancel()
	return p.commit(ctx, done)
}

// commit advances the cursor past the record with the token done.
func (p *cursorPrinter) commit(ctx context.Context, done string) error {
	if done == p.committed {
		return nil
	}
	// Sync first. Otherwise a power loss could take lines from the file that the cursor has passed.
	err := p.out.sync()
	if err == nil {
		err = p.cursor.Commit(ctx, done)
	}
	isMoved := apierr.ReasonOf(err) == apierr.ReasonCursorMoved
	if err != nil && !isMoved {
		return fmt.Errorf("the last records may be redelivered, since their commit failed: %w", err)
	}
	if isMoved {
		p.refused.Store(&done)
	}
	if isMoved && !p.isMoved {
		p.Warnf("the last records are not committed: %s was rewound, deleted or taken over", p.Consumer)
	}
	p.committed = done
	p.isMoved = isMoved
	return nil
}
