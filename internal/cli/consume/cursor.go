package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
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
	Follow    bool      // wait for new records at the end of the topic
	Exclusive bool      // wait until no other exclusive consumer reads the cursor
	Limit     uint64    // the most records to write; 0: no limit
	Out       io.Writer // a file is synced before each commit
	Line      func(*logv1.Record) ([]byte, error)
	Warnf     func(format string, args ...any)
}

// commitInterval is the time between two commits of a cursor.
const commitInterval = 200 * time.Millisecond

// cursorPrinter is one run of Cursor. One goroutine writes each record of a stream to Out without buffering.
// Another goroutine periodically commits the cursor up to the last written record.
type cursorPrinter struct {
	CursorOptions
	connect *cli.Connect

	cursor     *client.Cursor
	stopOffset uint64                 // the offset at which to stop
	written    atomic.Pointer[string] // the commit token (ConsumeResponse.Done) of the last record written
	committed  *string                // the value of p.written at the last commit
	syncErr    error

	writeMu sync.Mutex
	printed uint64 // guarded by writeMu
}

// Cursor writes the records from a cursor's offset on, and commits those that it has written. Delivery is at-least-once.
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
	p.cursor = leader.Topic(p.Consumer.Topic).Cursor(p.Consumer.Name)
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
		if hasWork, p.stopOffset = p.Follow || first.GetRecord() != nil, math.MaxUint64; err != nil || p.Follow {
			return err
		}
		described, err := topic.Describe(ctx)
		p.stopOffset = described.GetNext()
		return err
	})
	return hasWork, err
}

// stream prints and commits records. The stream stays open until the last commit is durable, so that the
// next owner of an exclusive cursor repeats nothing.
func (p *cursorPrinter) stream(ctx context.Context) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	streamCtx, release := context.WithCancel(context.WithoutCancel(ctx))
	defer release()
	printCtx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	reader.Go(func() {
		stop(p.cursor.Follow(streamCtx, client.FollowOptions{Exclusive: p.Exclusive}, func(res *logv1.ConsumeResponse) error {
			if err := p.print(printCtx, res); err != nil {
				stop(err)
				<-streamCtx.Done()
			}
			return nil
		}))
	})
	stop(p.commitLoop(printCtx))
	err := p.commitLast(streamCtx)
	if cause := context.Cause(printCtx); ctx.Err() == nil && !errors.Is(cause, errEnd) && !errors.Is(cause, syscall.EPIPE) {
		return cmp.Or(err, cause)
	}
	return err
}

// errEnd ends the reading after the last record to print.
var errEnd = errors.New("end of range")

// print writes a record unless ctx has ended. It returns errEnd if no record is to follow.
func (p *cursorPrinter) print(ctx context.Context, res *logv1.ConsumeResponse) error {
	p.writeMu.Lock()
	defer p.writeMu.Unlock()
	offset := res.GetRecord().GetOffset()
	if ctx.Err() != nil || offset >= p.stopOffset {
		return errEnd
	}
	if res.GetSkipped() > 0 {
		p.Warnf("retention has deleted %d unread records before offset %d", res.GetSkipped(), offset)
	}
	line, err := p.Line(res.GetRecord())
	if err != nil {
		return err
	}
	if n, err := p.Out.Write(line); err != nil {
		removePartialLine(p.Out, n)
		return err
	}
	p.written.Store(new(res.GetDone()))
	if p.printed++; p.printed == p.Limit || offset+1 == p.stopOffset {
		return errEnd
	}
	return nil
}

// removePartialLine removes the n bytes that a failed write has left in w, if w is a file that ends with them. If they
// stayed, the next run would append its first line to the partial line, and so commit a record that has no intact line
// in the file.
func removePartialLine(w io.Writer, n int) {
	f, ok := w.(*os.File)
	if !ok || n == 0 {
		return
	}
	end, err := f.Seek(0, io.SeekCurrent)
	if info, statErr := f.Stat(); err == nil && statErr == nil && info.Size() == end && f.Truncate(end-int64(n)) == nil {
		_, _ = f.Seek(-int64(n), io.SeekCurrent) // the shell may pass the same open file to its next command
	}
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
		switch {
		case p.Follow:
			err = p.commit(ctx) // waits for the server as long as the stream does
		case p.written.Load() != p.committed:
			err = p.commitWithTimeout(ctx)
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

// commitLast commits twice: first the lines that are already written, and then, once its write has finished, the line
// in progress. The first commit is needed because a full pipe may block that write until the user kills the process.
func (p *cursorPrinter) commitLast(ctx context.Context) error {
	if err := p.commitWithTimeout(ctx); err != nil {
		return err
	}
	p.writeMu.Lock()
	defer p.writeMu.Unlock()
	return p.commitWithTimeout(ctx)
}

func (p *cursorPrinter) commitWithTimeout(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, p.connect.Timeout)
	defer cancel()
	return p.commit(ctx)
}

// commit advances the cursor past the records that have been written.
func (p *cursorPrinter) commit(ctx context.Context) error {
	done := p.written.Load()
	if done == p.committed {
		return nil
	}
	err := p.sync()
	if err == nil {
		err = p.cursor.Commit(ctx, *done)
	}
	if apierr.ReasonOf(err) == apierr.ReasonCursorMoved {
		p.Warnf("the last records are not committed: %s was rewound, deleted or taken over", p.Consumer)
	} else if err != nil {
		return fmt.Errorf("the last records may come again, since their commit failed: %w", err)
	}
	p.committed = done
	return nil
}

// sync makes the output durable if it is a file. A failure is final, since a second fsync may hide it.
func (p *cursorPrinter) sync() error {
	if f, ok := p.Out.(*os.File); ok && p.syncErr == nil {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			p.syncErr = f.Sync()
		}
	}
	return p.syncErr
}
