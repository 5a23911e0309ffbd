package dispatch

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// commitDelay is how long the leader gathers the commits that come with Next.
const commitDelay = 100 * time.Millisecond

// scopeOf returns what a cursor's token commits: all partitions, or its own.
func scopeOf(token *record.Mark) catalog.CursorScope {
	scope := catalog.CursorScope{Consumer: token.Consumer, IsWhole: token.Whole.IsSet}
	if scope.IsWhole {
		scope.Topic = record.BaseTopic(scope.Topic)
	}
	return scope
}

// isAfter compares two tokens of one scope and epoch.
func isAfter(a, b *record.Mark) bool {
	if a.Whole.IsSet {
		return a.Whole.Position > b.Whole.Position
	}
	return a.Offset > b.Offset
}

// commitSoon schedules a token of term.resume for the next flush.
func (t *term) commitSoon(c *catalog.Cursor, token record.Mark) {
	own := c.PartitionOf(&token)
	if !token.Whole.IsSet {
		token.Epoch = own.State.Epoch
	}
	if token.Offset == 0 || token.Offset <= own.Committed() && (!token.Whole.IsSet || len(c.Partitions) == 1) {
		return
	}
	scope := scopeOf(&token)
	t.mu.Lock()
	defer t.mu.Unlock()
	if pending, ok := t.pendingCommits[scope]; ok && pending.Epoch == token.Epoch && !isAfter(&token, &pending) {
		return // a late call must not replace a newer pending commit
	} else if ok && pending.Epoch != token.Epoch && !t.isCurrent(scope, token.Epoch) {
		return // nor one of a newer epoch
	}
	t.pendingCommits[scope] = token
	if !t.isFlushDue {
		t.isFlushDue = true
		time.AfterFunc(commitDelay, t.flush)
	}
}

func (t *term) isCurrent(scope catalog.CursorScope, epoch uint64) bool {
	c, err := t.lookupCursor(context.Background(), scope)
	return err == nil && c.Epoch == epoch
}

// markOfPending returns the mark that carries out a pending commit. isAhead is false if that is applied or obsolete.
func (t *term) markOfPending(ctx context.Context, token record.Mark) (_ record.Mark, isAhead bool, _ error) {
	c, err := t.lookupCursor(ctx, scopeOf(&token))
	if errors.Is(err, catalog.ErrRestoring) {
		return token, false, err
	}
	// A pending commit from before a rewind would skip the records that the rewind has brought back.
	if err != nil || c.Epoch != token.Epoch || c.IsUsedByGroup {
		return token, false, nil //nolint:nilerr // the records are delivered again, as after a failover
	}
	return t.topics.Records.MarkOf(c, token)
}

// flush proposes the pending commits. It schedules itself again until all are applied or obsolete, or the term ends.
func (t *term) flush() {
	t.mu.Lock()
	tokens := make([]record.Mark, 0, len(t.pendingCommits))
	for _, token := range t.pendingCommits {
		tokens = append(tokens, token)
	}
	t.mu.Unlock()
	var marks, finished []record.Mark
	for _, token := range tokens {
		switch mark, isAhead, err := t.markOfPending(context.Background(), token); {
		case pack.InBucket(err) != nil, errors.Is(err, catalog.ErrRestoring): // the next flush gets further
		case err != nil || !isAhead:
			finished = append(finished, token)
		case mark.Others != "": // it may be too large to share a batch
			_, _ = t.raft.Mark(mark)
		default:
			marks = append(marks, mark)
		}
	}
	for chunk := range slices.Chunk(marks, entry.MaxMarks) {
		_, _ = t.raft.Mark(chunk...) // the next flush sees whether it worked
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// A commit stays pending until it is applied. Otherwise a call in between would get finished records again.
	for _, token := range finished {
		if scope := scopeOf(&token); t.pendingCommits[scope] == token {
			delete(t.pendingCommits, scope)
		}
	}
	t.isFlushDue = len(t.pendingCommits) > 0
	if t.isFlushDue {
		time.AfterFunc(commitDelay, t.flush)
	}
}

// pendingIn returns the pending commits that concern the partitions of c.
func (t *term) pendingIn(c *catalog.Cursor) (tokens []record.Mark) {
	t.mu.Lock()
	defer t.mu.Unlock()
	whole := catalog.CursorScope{Consumer: record.Consumer{Topic: record.BaseTopic(c.Topic), Name: c.Name}, IsWhole: true}
	if token, ok := t.pendingCommits[whole]; ok {
		tokens = append(tokens, token)
	}
	for i := 0; i < len(c.Partitions) && len(tokens) < len(t.pendingCommits); i++ {
		if token, ok := t.pendingCommits[catalog.CursorScope{Consumer: record.Consumer{Topic: c.Partitions[i].Name, Name: c.Name}}]; ok {
			tokens = append(tokens, token)
		}
	}
	return tokens
}

// laterOfPending returns the later of a reader's token and the pending commit of the kind that the reader gets. Its next token would
// not cover those of another kind, so they are committed first.
func (t *term) laterOfPending(ctx context.Context, c *catalog.Cursor, token record.Mark, hasTopicTokens bool) (record.Mark, error) {
	if token.Whole.IsSet != hasTopicTokens {
		token = c.Start() // it is pending too, or committed
	}
	for _, pending := range t.pendingIn(c) {
		if pending.Whole.IsSet != hasTopicTokens {
			if err := t.commitNow(ctx, pending); err != nil {
				return token, err
			}
		} else if pending.Epoch == c.Epoch && isAfter(&pending, &token) {
			token = pending
		}
	}
	return token, nil
}

// commitPending returns once the pending commits of c are durable.
func (t *term) commitPending(ctx context.Context, c *catalog.Cursor) error {
	for _, pending := range t.pendingIn(c) {
		if err := t.commitNow(ctx, pending); err != nil {
			return err
		}
	}
	return nil
}

// commitNow returns once a pending commit is durable or obsolete.
func (t *term) commitNow(ctx context.Context, token record.Mark) error {
	var isAhead bool
	mark, err := pack.Await(ctx, pack.MaxWait, func() (mark record.Mark, err error) {
		mark, isAhead, err = t.markOfPending(ctx, token)
		return mark, err
	})
	if err != nil || !isAhead {
		return err
	}
	applied, err := t.raft.Mark(mark)
	if err != nil {
		return err
	}
	if _, err := applied(ctx); err != nil {
		return cmp.Or(context.Cause(ctx), t.raft.Refusal()) // a read has no unknown outcome, since it can be repeated
	}
	return nil
}

// Commit advances the cursor to the done token, and returns when that is durable.
func (d *Dispatcher) Commit(ctx context.Context, scope catalog.CursorScope, done string) error {
	if err := scope.Check(); err != nil {
		return err
	}
	token, err := parseCursorToken(scope, done)
	if err != nil {
		return err
	}
	mark, err := pack.Await(ctx, pack.MaxWait, func() (record.Mark, error) {
		mark := token
		err := d.Resolve(&mark)
		return mark, err
	})
	if err != nil {
		return err
	}
	verdicts, err := d.commitMarks(ctx, mark)
	if err != nil || verdicts[0] == machine.AlreadyDone {
		return err
	}
	return refusal(mark.Consumer, verdicts[0])
}
