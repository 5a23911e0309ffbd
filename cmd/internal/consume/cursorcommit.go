package consume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/pkg/apierr"
)

// commitInterval is the time between two commits of a cursor.
const commitInterval = 200 * time.Millisecond

// commitLoop commits at commitInterval, and returns why the command ends.
func (p *cursorPrinter) commitLoop(ctx context.Context) (err error) {
	tick := time.NewTicker(commitInterval)
	defer tick.Stop()
	var before string // the token of the last delivered line at the previous tick
	for err == nil {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		done := p.out.lastDelivered()
		switch {
		case p.Follow && p.out.stream.Pipe().Closed:
			// On a quiet topic no write would notice that the reader has gone.
			err = syscall.EPIPE
		case p.Follow:
			err = p.commit(ctx) // waits for the server as long as the stream does
		case done != before:
			err = p.commitWithTimeout(ctx)
		default:
			err = p.checkEnd(ctx)
		}
		before = done
	}
	return err
}

// commit advances the cursor past the delivered records.
func (p *cursorPrinter) commit(ctx context.Context) error {
	p.commitMu.Lock()
	defer p.commitMu.Unlock()
	done := p.out.lastDelivered()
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
	p.committed = done
	wasFenced := p.isFenced.Swap(isMoved)
	if isMoved && !wasFenced {
		p.Warnf("the last records are not committed: %s was rewound, deleted or taken over", p.Consumer)
	}
	return nil
}

func (p *cursorPrinter) commitWithTimeout(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, p.connect.Timeout)
	defer cancel()
	return p.commit(ctx)
}

// commitAll waits until all written lines are delivered, and commits them.
func (p *cursorPrinter) commitAll(ctx context.Context) error {
	p.writeMu.Lock()
	err := p.awaitReader(ctx)
	p.writeMu.Unlock()
	if err != nil {
		return err
	}
	return p.commit(ctx)
}

// checkFence returns CURSOR_MOVED if the stream has lost the cursor. The stream's own error comes only after the records
// in its buffers, which a new owner is printing too.
func (p *cursorPrinter) checkFence(ctx context.Context) error {
	if !p.isFenced.Load() {
		return nil
	}
	// The refused token may be of an earlier stream. Only the commit of the newest line tells.
	if err := p.commitAll(ctx); err != nil {
		return err
	}
	if p.isFenced.Swap(false) {
		return apierr.CursorMoved{Topic: p.Consumer.Topic, Cursor: p.Consumer.Name}
	}
	return nil
}

// commitLast commits twice: first the lines that are already delivered, and then the rest. The first commit is needed
// because a full pipe may block a write until the user kills the process. isBroken says that the pipe has no reader.
func (p *cursorPrinter) commitLast(ctx context.Context, isBroken bool) error {
	err := p.commitWithTimeout(ctx)
	var waiting spans
	if err == nil {
		// Wait for a write in flight. Its line would otherwise be printed, and left out of the commit.
		p.writeMu.Lock()
		defer p.writeMu.Unlock()
		if !p.isStalled {
			waitCtx, cancel := context.WithTimeout(ctx, p.connect.Timeout)
			defer cancel()
			drainErr := p.out.drain(waitCtx, math.MaxInt64)
			isBroken = isBroken || errors.Is(drainErr, syscall.EPIPE)
		}
		_, waiting = p.out.progress()
		err = p.commitWithTimeout(ctx)
	}
	if isBroken {
		delivered, _ := p.out.progress()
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
