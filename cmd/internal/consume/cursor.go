package consume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/leaderconn"
	"github.com/logd-io/logd/internal/clients/scan"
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

// commitInterval is the time between two commits of a cursor.
const commitInterval = 200 * time.Millisecond

// cursorPrinter is one run of Cursor. One goroutine for each stream writes its records to Out without buffering.
// Another goroutine periodically commits the cursor up to the last delivered record.
type cursorPrinter struct {
	CursorOptions
	connect *cli.Connect
	leader  *leaderconn.Client

	cursor        *client.Cursor // without Follow, that of the partition being printed
	stopOffset    uint64         // the offset at which to stop
	out           *output
	committed     spans // as of the last commit
	isMoved       bool  // the last commit failed with CURSOR_MOVED
	isBroken      bool  // the pipe has no reader
	isPartitioned bool
	hasMetOpen    bool // without Follow, the topic had open records when the run began

	refused sync.Map // by partition, the token of a commit that got CURSOR_MOVED, until the stream has noticed it

	writeMu   sync.Mutex
	printed   uint64 // guarded by writeMu
	skipped   uint64 // guarded by writeMu; the unread records that retention has deleted
	isStalled bool   // guarded by writeMu; the reader of the pipe has exceeded the timeout
}

// Cursor writes the records from a cursor's offset on, and commits those that it has delivered. Delivery is at-least-once.
// It fails if the reader of a pipe leaves records behind, and at the end if retention has deleted unread records.
func Cursor(ctx context.Context, connect *cli.Connect, o CursorOptions) error {
	leader, err := connect.DialLeader()
	if err != nil {
		return err
	}
	defer leader.Close()
	p := newCursorPrinter(connect, leader, o)
	if err := p.runToEnd(ctx); err != nil || p.skipped == 0 || ctx.Err() != nil {
		return err
	}
	return fmt.Errorf("the output lacks %d records, which retention deleted before %s read them. The next run goes on after them; "+
		"read more often, or raise the topic's retention with logd topic set", p.skipped, p.Consumer)
}

// runToEnd is run, but also prints the records behind an open transaction, or fails and names that.
func (p *cursorPrinter) runToEnd(ctx context.Context) error {
	if err := p.run(ctx); err != nil || !p.hasMetOpen || p.isFinished(ctx) {
		return err
	}
	// A scan of the newest record waits until no acknowledged one is held.
	newest := client.Range{NewestFirst: true, Limit: 1}
	if err := p.leader.Topic(p.Consumer.Topic).Scan(ctx, newest, func(*logv1.Record) error { return nil }); err != nil {
		return err
	}
	return p.run(ctx)
}

func (p *cursorPrinter) run(ctx context.Context) error {
	if hasWork, err := p.findStopOffset(ctx); err != nil || !hasWork {
		return err
	}
	p.cursor = p.leader.Topic(p.Consumer.Topic).WithTimes().Cursor(p.Consumer.Name)
	// SIGPIPE would end the process before it has committed what the reader took.
	cli.SurviveClosedPipes()
	err := p.streamOne(ctx, nil)
	if refusal, ok := scan.AsPartitioned(err); ok {
		return p.streamPartitions(ctx, refusal.Partitions)
	}
	return err
}

func newCursorPrinter(connect *cli.Connect, leader *leaderconn.Client, o CursorOptions) *cursorPrinter {
	return &cursorPrinter{CursorOptions: o, connect: connect, leader: leader, out: &output{w: o.Out, stream: cli.OutputStream(o.Out), delivered: spans{}}}
}

// findStopOffset sets p.stopOffset, and returns whether there may be records to print. It creates the cursor if it is missing.
func (p *cursorPrinter) findStopOffset(ctx context.Context) (hasWork bool, err error) {
	skipped := p.skipped
	err = p.leader.Do(ctx, func(ctx context.Context) error {
		topic := p.leader.Topic(p.Consumer.Topic)
		first, err := topic.Cursor(p.Consumer.Name).Next(ctx, "", 0)
		if first.GetRecord() == nil && first.GetSkipped() > 0 && !p.Follow {
			p.skipped = skipped + first.GetSkipped()
			err = topic.Cursor(p.Consumer.Name).Commit(ctx, first.GetDone()) // or each run would report them
		}
		hasWork = p.Follow || first.GetRecord() != nil
		p.stopOffset = math.MaxUint64
		if err != nil || p.Follow {
			return err
		}
		described, err := topic.Describe(ctx)
		p.stopOffset = described.GetNext() - described.GetUndecided()
		p.hasMetOpen = described.GetUndecided() > 0
		return err
	})
	return hasWork, err
}

// readFunc prints the stream of a cursor until ctx ends. partition is nil unless the command reads several.
type readFunc func(ctx context.Context, cursor *client.Cursor, owner client.FollowOptions, partition *uint32) error

// streamOne prints and commits the records of p.cursor.
func (p *cursorPrinter) streamOne(ctx context.Context, partition *uint32) error {
	return p.stream(ctx, func(ctx context.Context, read readFunc) error { return read(ctx, p.cursor, p.Ownership, partition) })
}

// stream prints and commits the records of the streams that open reads. They stay open until the last commit is durable, so that the
// next owner of an exclusive cursor gets no redelivery.
func (p *cursorPrinter) stream(ctx context.Context, open func(context.Context, readFunc) error) error {
	return p.whileCommitting(ctx, func(streamCtx, printCtx context.Context, stop context.CancelCauseFunc) error {
		return open(streamCtx, p.printerOfStreams(printCtx, stop))
	})
}

// printerOfStreams returns a function that prints until printCtx ends. It calls stop if no record is to follow.
func (p *cursorPrinter) printerOfStreams(printCtx context.Context, stop context.CancelCauseFunc) readFunc {
	return func(streamCtx context.Context, cursor *client.Cursor, owner client.FollowOptions, partition *uint32) error {
		return cursor.Follow(streamCtx, owner, func(res *logv1.ConsumeResponse) error {
			res.Partition = partition
			if p.isFenced(res) {
				return apierr.CursorMoved{Topic: p.topicOf(res.GetPartition()), Cursor: p.Consumer.Name} // Follow opens a new stream
			}
			if err := p.print(printCtx, res); err != nil {
				stop(err)
				// Returning an error would close the stream, and give up the cursor's ownership before the last commit.
				<-streamCtx.Done()
			}
			return nil
		})
	}
}

// whileCommitting runs work, and commits what that prints. printCtx ends before the last commit, and streamCtx after it.
func (p *cursorPrinter) whileCommitting(ctx context.Context, work func(streamCtx, printCtx context.Context, stop context.CancelCauseFunc) error) error {
	var reader sync.WaitGroup
	defer reader.Wait()
	// An interrupt ends only the printing. The last commit still needs the stream's context.
	streamCtx, release := context.WithCancel(context.WithoutCancel(ctx))
	defer release()
	printCtx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	reader.Go(func() { stop(work(streamCtx, printCtx, stop)) })
	stop(p.commitLoop(printCtx))
	cause := context.Cause(printCtx)
	p.isBroken = errors.Is(cause, syscall.EPIPE)
	isFailure := !errors.Is(cause, errEnd) && !p.isBroken
	err := p.commitLast(streamCtx)
	if ctx.Err() == nil && isFailure {
		if errors.Is(cause, errStalled) {
			return errors.Join(cause, err)
		}
		return cmp.Or(err, cause)
	}
	return err
}

// isFenced reports, once, that a commit for the stream of this response was refused. The stream's own error comes only after
// the records in its buffers, which a new owner is printing too.
func (p *cursorPrinter) isFenced(res *logv1.ConsumeResponse) bool {
	refused, ok := p.refused.LoadAndDelete(res.GetPartition())
	if !ok {
		return false
	}
	old, oldErr := record.ParseToken("done", refused.(string))
	current, err := record.ParseToken("done", res.GetDone())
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
	if ctx.Err() != nil || offset >= p.stopOffset || p.isAtLimit() {
		return errEnd
	}
	if res.GetSkipped() > 0 {
		p.skipped += res.GetSkipped()
		p.Warnf("retention has deleted %d unread records before offset %d%s", res.GetSkipped(), offset, p.ofPartition(res.GetPartition()))
	}
	text, err := p.Line(res.Partition, res.GetRecord())
	if err != nil {
		return err
	}
	p.printed++
	if !p.isAtLimit() && offset+1 != p.stopOffset {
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
	if err := p.awaitReader(ctx); err != nil {
		return err
	}
	return errEnd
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
			err = p.commit(ctx, delivered) // waits for the server as long as the stream does
		case !maps.Equal(delivered, p.committed):
			err = p.commitWithTimeout(ctx, delivered)
		default:
			err = p.checkEnd(ctx)
		}
	}
	return err
}

// checkEnd returns errEnd if another consumer or a rewind has left nothing to print.
func (p *cursorPrinter) checkEnd(ctx context.Context) error {
	return p.leader.Do(ctx, func(ctx context.Context) error {
		c, err := p.cursor.Describe(ctx)
		if err == nil && c.GetPartitions() == 0 && (c.GetLag() == 0 || c.GetNext() >= p.stopOffset) { // a sum is no offset
			return errEnd
		}
		return err
	})
}

// commitLast commits twice: first the lines that are already delivered, and then the rest. The first commit is needed
// because a full pipe may block a write until the user kills the process.
func (p *cursorPrinter) commitLast(ctx context.Context) error {
	delivered, _ := p.out.progress()
	if err := p.commitWithTimeout(ctx, delivered); err != nil {
		if p.isBroken {
			return errors.Join(p.brokenPipeError(delivered), err)
		}
		return err
	}
	// Wait for a write in flight. Its line would otherwise be printed, and left out of the commit.
	p.writeMu.Lock()
	defer p.writeMu.Unlock()
	if !p.isStalled {
		waitCtx, cancel := context.WithTimeout(ctx, p.connect.Timeout)
		defer cancel()
		if err := p.out.drain(waitCtx, math.MaxInt64); errors.Is(err, syscall.EPIPE) {
			p.isBroken = true
		}
	}
	delivered, waiting := p.out.progress()
	err := p.commitWithTimeout(ctx, delivered)
	if p.isBroken {
		return errors.Join(p.brokenPipeError(delivered), err)
	}
	for _, partition := range slices.Sorted(maps.Keys(waiting)) {
		s := waiting[partition]
		err = errors.Join(err, fmt.Errorf("offsets %d to %d%s are still in the pipe, and are not committed: the next run prints them again",
			s.first, s.last, p.ofPartition(partition)))
	}
	return err
}

// brokenPipeError names the records that the reader has taken. Most readers have a buffer, which dies with them.
func (p *cursorPrinter) brokenPipeError(delivered spans) (err error) {
	if len(delivered) == 0 {
		return errors.New("broken pipe: the reader exited before it took a record, so the cursor has not moved")
	}
	for _, partition := range slices.Sorted(maps.Keys(delivered)) {
		s := delivered[partition]
		err = errors.Join(err, fmt.Errorf("broken pipe: the reader took offsets %d to %d%s and exited, and may not have processed them all. "+
			"The next run resumes at offset %d.\nRewind the cursor to the first unprocessed record. This redelivers all of them:\n%s",
			s.first, s.last, p.ofPartition(partition), s.last+1, p.rewindCommand(partition, s.first)))
	}
	return err
}

func (p *cursorPrinter) rewindCommand(partition uint32, offset uint64) string {
	return fmt.Sprintf("    logd cursor rewind -topic %s -to %d %s", p.topicOf(partition), offset, cli.NameArg(p.Consumer.Name))
}

func (p *cursorPrinter) commitWithTimeout(ctx context.Context, delivered spans) error {
	ctx, cancel := context.WithTimeout(ctx, p.connect.Timeout)
	defer cancel()
	return p.commit(ctx, delivered)
}

// commit advances the cursor past the delivered records.
func (p *cursorPrinter) commit(ctx context.Context, delivered spans) error {
	if maps.Equal(delivered, p.committed) {
		return nil
	}
	// Sync first. Otherwise a power loss could take lines from the file that the cursor has passed.
	err := p.out.sync()
	isMoved := false
	if err == nil {
		isMoved, err = p.commitEach(ctx, delivered)
	}
	if err != nil {
		return fmt.Errorf("the last records may be redelivered, since their commit failed: %w", err)
	}
	if isMoved && !p.isMoved {
		p.Warnf("the last records are not committed: %s was rewound, deleted or taken over", p.Consumer)
	}
	p.committed = delivered
	p.isMoved = isMoved
	return nil
}

// commitEach commits the partitions that have advanced. The calls overlap, so that they share Raft entries.
func (p *cursorPrinter) commitEach(ctx context.Context, delivered spans) (isMoved bool, _ error) {
	var anyMoved atomic.Bool
	var calls errgroup.Group
	calls.SetLimit(streamsPerConnection)
	for partition, s := range delivered {
		if s.done == p.committed[partition].done {
			continue
		}
		calls.Go(func() error {
			err := p.cursor.Commit(ctx, s.done)
			if apierr.ReasonOf(err) != apierr.ReasonCursorMoved {
				return err
			}
			p.refused.Store(partition, s.done)
			anyMoved.Store(true)
			return nil
		})
	}
	err := calls.Wait()
	return anyMoved.Load(), err
}
