package dispatch

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"time"
	"weak"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// cursor is the leader's in-memory state of a cursor in one partition. That of partition 0 also stands for the whole topic.
type cursor struct {
	owner         *Hold     // the exclusive stream; nil: none
	epoch         uint64    // the epoch of the owner; 0 while it takes over
	releasedAt    time.Time // when the last owner left
	turn          turn
	standbys      int
	page          weak.Pointer[cursorPage]
	refusedOutput refusedOutput
	// readers read this partition alone, and wholeReaders all.
	readers, wholeReaders readers
}

// CursorAsk is a request for a cursor's next records.
type CursorAsk struct {
	catalog.CursorScope
	Done       string
	Wait       time.Duration
	MaxRecords int           // 0 means 1
	Patience   time.Duration // how long another reader may keep records without a commit; 0: turnTime
	Reader     uint32        // the caller's id, unless its token has one; 0: a random one
	// MayDelegate lets Next respond with only the start of a batch, which the caller then reads from a follower.
	MayDelegate bool
}

// Step is the response of Next.
type Step struct {
	catalog.CursorBatch
	IsStandby bool // another reader has the cursor
	// IsDelegated says that Done is where the batch begins, on a node that has applied the entry at Index.
	IsDelegated bool
	Index       uint64
}

// Next returns the first records after both the done token and the cursor's own offsets, in the order of their appends. If there
// are none yet, or another reader has the turn, it waits for at most ask.Wait. It commits the cursor up to the token in the
// background, within about 100 ms. If the token is empty, it creates the cursor if need be.
func (d *Dispatcher) Next(ctx context.Context, caller Caller, ask CursorAsk) (Step, error) {
	if err := checkDuration("wait_ms", ask.Wait, MaxWait); err != nil {
		return Step{}, err
	}
	c := cursorCall{CursorAsk: ask, caller: caller, deadline: time.Now().Add(ask.Wait)}
	var err error
	if c.t, err = d.confirmLeadership(ctx, ask.Consumer); err != nil {
		return Step{}, err
	}
	if err := c.resume(ctx); err != nil {
		return Step{}, err
	}
	defer c.t.addReader(c.cursor)()
	step, err := c.await(ctx)
	if err != nil && c.takesTurns {
		c.t.abandonTurn(c.Consumer, c.Reader)
	}
	if err == nil && !step.HasMoved && !step.IsDelegated {
		step.Done = c.unmovedToken(&step)
	}
	return step, err
}

// cursorCall is one call of Next.
type cursorCall struct {
	CursorAsk
	t        *term
	caller   Caller
	deadline time.Time

	cursor *catalog.Cursor // as of the last look
	token  record.Mark     // the caller's, as term.resume returns it
	// takesTurns is false for a partition's name, whose readers share the cursor.
	takesTurns bool
}

func (c *cursorCall) resume(ctx context.Context) (err error) {
	c.cursor, c.token, err = c.t.resume(ctx, c.caller, c.CursorScope, c.Done)
	if err != nil {
		return err
	}
	c.takesTurns = c.IsWhole && (c.Done != "" || c.Wait > 0)
	if reader := c.token.Whole.Reader; reader != 0 {
		c.Reader = reader
	}
	for c.Reader == 0 {
		c.Reader = rand.Uint32()
	}
	if c.Done != "" {
		// Only what the consumer reports as done is committed. A commit at delivery would skip the record of a lost
		// response (D1).
		c.t.commitSoon(c.cursor, c.token)
	}
	return nil
}

// unmovedToken returns the token for a caller that has not advanced. It gets its own back, also that of a batch. A standby without
// one gets none, since its reader may change the epoch meanwhile.
func (c *cursorCall) unmovedToken(step *Step) record.Mark {
	if sent, err := record.ParseToken("done", c.Done); err == nil || step.IsStandby {
		return sent
	}
	// The step's token may be another reader's pending one, and has no record check (D4).
	nothing := c.cursor.Start()
	if c.IsWhole {
		nothing.Whole = record.Whole{IsSet: true, Reader: c.Reader}
	} else {
		nothing.Epoch = c.cursor.First().Epoch
	}
	return nothing
}

// await returns as soon as there are records for the caller, or at the deadline.
func (c *cursorCall) await(ctx context.Context) (Step, error) {
	for {
		news := c.t.watchCursor(c.CursorScope) // before the look, or a change in between would go unnoticed
		step, other, err := c.look(ctx)
		if err != nil || step.IsDelegated || len(step.Records) > 0 || !time.Now().Before(c.deadline) {
			return step, err
		}
		wakeAt := c.deadline
		if step.IsStandby && !other.until.IsZero() && other.until.Before(wakeAt) {
			wakeAt = other.until
		}
		if err := c.wait(ctx, wakeAt, step.IsStandby, news.changed, news.grew, other.left); err != nil {
			return step, err
		}
	}
}

func (c *cursorCall) wait(ctx context.Context, until time.Time, isStandby bool, events ...<-chan struct{}) error {
	leave, err := c.t.addWaiter(c.caller)
	if err != nil {
		return err
	}
	defer leave()
	if isStandby {
		defer c.t.addStandby(c.Consumer)()
	}
	return c.t.await(ctx, until, events...)
}

// look reads once, unless another reader has the cursor.
func (c *cursorCall) look(ctx context.Context) (Step, obstacle, error) {
	if !c.takesTurns {
		step, _, err := c.readNext(ctx)
		return step, obstacle{}, err
	}
	now, err := c.t.completeCursor(ctx, c.caller, c.CursorScope, false)
	if err != nil {
		return Step{}, obstacle{}, err
	}
	if c.Done == "" { // a standby outlasts the owners that come and go
		c.cursor = now
		c.token = now.Start()
	} else if now.Epoch != c.cursor.Epoch {
		return Step{}, obstacle{}, refusal(c.Consumer, machine.Moved)
	}
	held, other := c.t.takeTurn(now, c.Reader, c.Patience)
	if held == nil {
		return Step{IsStandby: true}, other, nil
	}
	// The start is read only with the turn. An earlier one could lack the last commit of the former reader (D8).
	step, start, err := c.readNext(ctx)
	held.settle(start, step.IsDelegated || len(step.Records) > 0, c.deadline)
	return step, obstacle{}, err
}

// readNext returns what follows the caller's token and all commits, and the position of that start.
func (c *cursorCall) readNext(ctx context.Context) (Step, record.Position, error) {
	// A pending commit is read before the cursor, since it is dropped only once the cursor shows it.
	start, err := c.t.laterOfPending(ctx, c.cursor, c.token, c.IsWhole)
	if err != nil {
		return Step{}, 0, err
	}
	if c.IsWhole {
		start.Whole = record.Whole{IsSet: true, Position: start.Whole.Position, Reader: c.Reader}
	}
	// The cursor may have been rewound or taken over meanwhile. Its offsets then no longer belong to this reader.
	now, err := c.t.cursorInEpoch(ctx, c.caller, c.CursorScope, c.cursor.Epoch)
	if err != nil {
		return Step{}, 0, err
	}
	if err := now.CheckUndone(); err != nil {
		return Step{}, 0, err
	}
	c.cursor = now
	step, err := c.read(ctx, start)
	return step, start.Whole.Position, err
}

// read returns what follows the start.
func (c *cursorCall) read(ctx context.Context, start record.Mark) (Step, error) {
	maxRecords := max(c.MaxRecords, 1)
	delegates := c.MayDelegate && maxRecords > 1
	delegated := Step{CursorBatch: catalog.CursorBatch{Done: start, LogEnd: c.cursor.LogEnd()}, IsDelegated: true, Index: c.cursor.Index}
	// Behind an open transaction, only a read tells whether the unread records lie before it.
	if delegates && c.cursor.StableEnd() == c.cursor.LogEnd() && c.cursor.HasUnread(&start) {
		return delegated, nil
	}
	if delegates {
		maxRecords = 1
	}
	reader := c.t.topics.Records.NewCursorReader(c.cursor, start)
	records, err := pack.Await(ctx, pack.MaxWait, func() ([]catalog.CursorRecord, error) {
		memory := membudget.From(ctx).Reserve(membudget.Responses)
		defer memory.Release()
		if err := memory.WaitBriefly(ctx, c.t.readBytes(c.Topic)); err != nil {
			return nil, err
		}
		if maxRecords == 1 {
			return c.t.readOne(reader, &start)
		}
		return reader.ReadRecords(maxRecords, maxResponseBytes)
	})
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		return Step{}, refusal(c.Consumer, machine.NotFound)
	case err != nil:
		return Step{}, err
	case delegates && len(records) > 0:
		return delegated, nil
	}
	return Step{CursorBatch: reader.Batch(records)}, nil
}

// cursorNews has channels that are closed at the next such event in any partition of a cursor's scope.
type cursorNews struct {
	changed, grew <-chan struct{} // the cursor has changed; the topic has got records
	moved         <-chan struct{} // the cursor has a new epoch, or the scope a new partition
}

func (t *term) watchCursor(scope catalog.CursorScope) cursorNews {
	if scope.IsWhole {
		news := t.topics.Consumers.WatchPartitions(scope.Consumer, catalog.NoPartitionNews)
		return cursorNews{changed: news.Next, moved: news.Moved}
	}
	view, _ := t.topics.Consumers.Find(scope.Consumer) // the caller's next lookup has the error
	return cursorNews{view.Changed, view.Grew, view.Moved}
}

// lookupCursor is term.lookup for the partitions of a scope.
func (t *term) lookupCursor(ctx context.Context, scope catalog.CursorScope) (*catalog.Cursor, error) {
	c, err := t.topics.Consumers.CursorIn(ctx, scope)
	switch {
	case t.current.Load() != t:
		return nil, t.raft.Refusal()
	case errors.Is(err, catalog.ErrNotFound):
		return nil, refusal(scope.Consumer, machine.NotFound)
	}
	return c, err
}

// completeCursor is lookupCursor, and creates the cursor in the partitions that lack it. Unless mayBeNew is set, it refuses a cursor
// that none has: one that was deleted must not come back, and deliver the whole topic again.
func (t *term) completeCursor(ctx context.Context, caller Caller, scope catalog.CursorScope, mayBeNew bool) (*catalog.Cursor, error) {
	for {
		c, err := t.lookupCursor(ctx, scope)
		switch {
		case err != nil || c.IsComplete():
			return c, err
		case scope.IsWhole && len(c.Partitions) > 1:
			_, err = t.addMissing(ctx, caller, scope.Consumer, mayBeNew)
		case mayBeNew:
			_, err = t.ensure(ctx, caller, scope.Consumer)
		default:
			err = refusal(scope.Consumer, machine.NoConsumer)
		}
		if isRefusal(err, machine.NoConsumer) {
			return nil, refusal(scope.Consumer, machine.Moved)
		} else if err != nil {
			return nil, err
		}
	}
}

// cursorInEpoch is completeCursor for a cursor that must exist, and have the given epoch.
func (t *term) cursorInEpoch(ctx context.Context, caller Caller, scope catalog.CursorScope, epoch uint64) (*catalog.Cursor, error) {
	c, err := t.completeCursor(ctx, caller, scope, false)
	if err == nil && c.Epoch != epoch {
		return nil, refusal(scope.Consumer, machine.Moved)
	}
	return c, err
}

// parseCursorToken returns the mark of a token for a scope. A bare name accepts those of all partitions.
func parseCursorToken(scope catalog.CursorScope, done string) (record.Mark, error) {
	name := scope.Consumer
	if row, _, _ := strings.Cut(done, "~"); scope.IsWhole && record.BaseTopic(row) == name.Topic {
		name.Topic = row
	}
	return name.ParseToken("done", done)
}

// resume returns a cursor, and the done token after it has validated that. The result has the cursor's epoch without a record
// check. If the token is empty, it returns Cursor.Start, and creates the cursor if need be.
func (t *term) resume(ctx context.Context, caller Caller, scope catalog.CursorScope, done string) (*catalog.Cursor, record.Mark, error) {
	if done == "" {
		c, err := t.completeCursor(ctx, caller, scope, true)
		if err != nil {
			return nil, record.Mark{}, err
		}
		return c, c.Start(), nil
	}
	token, err := parseCursorToken(scope, done)
	if err != nil {
		return nil, token, err
	}
	// Only an append needs a batch's first record. The mark becomes the next token, which would otherwise name finished records.
	token.Span = 0
	token.Whole = record.Whole{IsSet: token.Whole.IsSet, Position: token.Whole.Position, Reader: token.Whole.Reader}
	if !scope.IsWhole {
		token.Whole = record.Whole{}
	}
	c, err := t.completeCursor(ctx, caller, scope, false)
	if err != nil {
		return nil, token, err
	}
	own, err := pack.Await(ctx, pack.MaxWait, func() (record.Mark, error) { return t.resolveInCursor(c, token) })
	if err != nil {
		return nil, token, err
	}
	v := machine.Moved // a topic with fewer partitions has taken the name
	if p := c.PartitionOf(&token); p != nil {
		v = p.State.Judge(&own, p.Next)
	}
	switch {
	case c.IsUsedByGroup: // the commit in the background would fail unnoticed
		v = machine.GroupNotEmpty
	case v == machine.AlreadyDone: // a consumer repeats its call after a lost response
		v = machine.Accepted
	}
	token.Epoch = c.Epoch
	return c, token, refusal(token.Consumer, v)
}
