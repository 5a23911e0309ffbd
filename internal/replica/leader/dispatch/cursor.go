package dispatch

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// commitDelay is how long the leader gathers the commits that come with Next.
const commitDelay = 100 * time.Millisecond

// cursor is the leader's in-memory state of a cursor.
type cursor struct {
	reader
	owner      *Hold        // the exclusive stream; nil: none
	epoch      uint64       // the epoch of the owner; 0 while it takes over
	releasedAt time.Time    // when the last owner left
	turn       cursorTurn   // only in partition 0
	window     cursorWindow // only in partition 0
	safe       safeRange
	readers    readers
}

// Step is the response of Next.
type Step struct {
	Found    bool
	Record   []byte       // as stored; its offset is Done.Offset-1
	Times    record.Times // of the record
	Done     record.Mark  // for the next call, with its record check
	Skipped  uint64       // records that retention deleted before they were read
	Position record.Position
	// BatchTokens says that the caller may use the done token of a batch; see record.Mark.Span. It is false if the next
	// record may have to come from another partition (D9).
	BatchTokens bool
	// BatchEnd, if not 0, is the offset up to which the caller may read on in this partition, and keep each key's order (D9).
	BatchEnd record.Offset

	ends *windowEnds // if not nil, the step looks for no record beyond them
}

// Next returns the first record after both the done token and the cursor's own offset. If there is none yet, it waits
// for at most the given duration. It commits the cursor up to the token in the background, within about 100 ms. If the
// token is empty, it creates the cursor if need be.
func (d *Dispatcher) Next(ctx context.Context, caller Caller, name record.Consumer, done string, wait time.Duration) (Step, error) {
	if err := checkDuration("wait_ms", wait, MaxWait); err != nil {
		return Step{}, err
	}
	deadline := time.Now().Add(wait)
	t, err := d.confirmLeadership(ctx, name)
	if err != nil {
		return Step{}, err
	}
	at, err := t.resume(ctx, caller, name, done)
	if err != nil {
		return Step{}, err
	}
	defer t.addReader(at)()
	s := Step{Done: at}
	if done != "" {
		// Only what the consumer reports as done is committed. A commit at delivery would skip the record of a lost
		// response (D1).
		t.commitSoon(at)
	}
	for {
		r, err := t.awaitStep(ctx, at, &s)
		if err != nil || s.Found || !time.Now().Before(deadline) {
			if s.Done.Offset == at.Offset {
				// A caller that has not advanced gets its own token back, also that of a batch.
				sent, _ := name.ParseToken("done", done)
				s.Done.Span = sent.Span
			}
			return s, err
		}
		leave, err := t.addWaiter(caller)
		if err != nil {
			return s, err
		}
		err = t.await(ctx, deadline, r.Grew, r.Moved)
		leave()
		if err != nil {
			return s, err
		}
	}
}

// awaitStep is step for the cursor and the epoch of at. It waits for memory and for the bucket.
func (t *term) awaitStep(ctx context.Context, at record.Mark, s *Step) (catalog.ConsumerView, error) {
	return pack.Await(ctx, pack.MaxWait, func() (r catalog.ConsumerView, err error) {
		memory := membudget.From(ctx).Reserve(membudget.Responses)
		defer memory.Release()
		if err := memory.WaitBriefly(ctx, t.readBytes(at.Topic)); err != nil {
			return r, err
		}
		// The cursor may have been rewound or taken over during the wait. Its offset then no longer belongs to this
		// reader.
		r, err = t.lookupInEpoch(at.Consumer, at.Epoch)
		if err != nil {
			return r, err
		}
		return r, t.step(r, s)
	})
}

// resume parses and validates the done token, and returns its mark without the record check. If the token is empty, it
// returns a mark at the cursor's committed offset, and creates the cursor if need be.
func (t *term) resume(ctx context.Context, caller Caller, name record.Consumer, done string) (record.Mark, error) {
	if done == "" {
		r, err := t.ensure(ctx, caller, name)
		if err != nil {
			return record.Mark{}, err
		}
		return markAtCommit(r.Consumer), nil
	}
	at, err := name.ParseToken("done", done)
	if err != nil {
		return at, err
	}
	// Only an append needs the span. The mark becomes the next token, which would otherwise name records that are finished.
	at.Span = 0
	r, err := pack.Await(ctx, pack.MaxWait, func() (catalog.ConsumerView, error) {
		r, err := t.lookup(name)
		if err == nil {
			err = t.resolveIn(&r, &at)
		}
		return r, err
	})
	if err == nil && r.IsUsedByGroup {
		// The commit in the background would fail unnoticed.
		return at, refusal(name, machine.GroupNotEmpty)
	}
	// A token behind the cursor is no error: a consumer repeats its call after a lost response.
	if v := r.Consumer.Judge(&at, r.Topic.Next); err == nil && v != machine.AlreadyDone {
		err = refusal(name, v)
	}
	return at, err
}

// cursorState returns the leader's in-memory state of the cursor c, and the offset that c will have once the pending
// commits are applied.
func (t *term) cursorState(c *machine.Consumer) (*cursor, record.Offset) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := c.Next
	// A pending commit from before a rewind would skip the records that the rewind has brought back.
	if m, ok := t.pendingCommits[c.Consumer]; ok && m.Epoch == c.Epoch {
		next = max(next, m.Offset)
	}
	return t.cursors.get(c.Consumer, t.topics), next
}

// step reads the next readable record into s, if there is one, and advances s.Done past it.
func (t *term) step(r catalog.ConsumerView, s *Step) error {
	cur, next := t.cursorState(r.Consumer)
	s.Done.Offset = max(s.Done.Offset, next)
	s.Position = r.Topic.Position
	s.BatchTokens = true
	end := r.Topic.ReadEnd()
	if s.ends != nil {
		end = min(end, s.ends.of(partitionOf(r.Topic.Name)))
	}
	for s.Done.Offset < end {
		rec, err := cur.read(t.topics, r.Topic, s.Done.Offset)
		if lowest, gone := lostToRetention(err); gone {
			s.Skipped += uint64(lowest - s.Done.Offset)
			s.Done.Offset = lowest
			continue
		}
		if err != nil {
			return err
		}
		// Check the horizon after the read. A compaction between an earlier check and the read could remove a tombstone
		// unnoticed (K2).
		if keys := t.topics.KeysOf(r.Topic.ID); keys.HasPassed(s.Done.Offset, cleanOf(r.Consumer, &keys)) {
			return &MissedError{s.Done.Offset}
		}
		s.Done.Offset = rec.next
		if !rec.isHole {
			s.Found = true
			s.Record = bytes.Clone(rec.data)
			s.Done.Epoch = tokenEpoch(&r, rec.appended)
			s.Times = record.Times{Appended: rec.appended, Due: rec.due}
			return nil
		}
	}
	if s.Done.Offset == 0 {
		return nil
	}
	// A response without a record has a token too. Without a record check, it would fit other records after disks were
	// restored (D4).
	appended, err := t.appendTime(r.Topic.NoWait(), s.Done.Offset-1)
	if pack.InBucket(err) != nil && r.Topic.LastWrite != 0 { // it is the last record
		appended, err = r.Topic.LastWrite, nil
	}
	s.Done.Epoch = tokenEpoch(&r, appended)
	return err
}

// cleanOf returns a cursor's clean offset. A redrive builds no state that a tombstone would correct, and a rewind would repeat it.
func cleanOf(c *machine.Consumer, keys *machine.Keys) record.Offset {
	if c.IsRedrive() {
		return keys.Clean
	}
	return min(c.Clean, keys.Clean)
}

// tokenEpoch returns the epoch for the token of a record with that append time.
func tokenEpoch(r *catalog.ConsumerView, appended int64) uint64 {
	return r.Consumer.Epoch ^ record.CheckOf(appended)
}

// appendTime returns when a record was appended, or 0 if it is deleted and the index has forgotten it.
func (t *term) appendTime(topic catalog.Topic, offset record.Offset) (int64, error) {
	_, appended, err := t.topics.Records.Locate(topic, offset)
	if err == nil {
		return appended, nil
	}
	if lowest, lowestErr := t.topics.Records.ReadableFrom(topic, offset); offset >= lowest {
		return 0, cmp.Or(lowestErr, err)
	}
	return 0, nil
}

// lostToRetention returns the topic's lowest offset if err reports that retention has removed the record to read.
func lostToRetention(err error) (lowest record.Offset, gone bool) {
	if e, ok := errors.AsType[*commitlog.OutOfRangeError](err); ok && e.Offset < e.Lowest {
		return record.Offset(e.Lowest), true
	}
	return 0, false
}

// commitSoon schedules a cursor's mark for the next flush.
func (t *term) commitSoon(at record.Mark) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m, ok := t.pendingCommits[at.Consumer]
	isCovered := ok && m.Epoch == at.Epoch && m.Offset >= at.Offset
	if isCovered || !t.isAhead(at) {
		// A late call must not replace a newer pending commit.
		return
	}
	if len(t.pendingCommits) == 0 {
		time.AfterFunc(commitDelay, t.flush)
	}
	t.pendingCommits[at.Consumer] = at
}

// isAhead reports whether committing the mark would advance its cursor.
func (t *term) isAhead(at record.Mark) bool {
	r, err := t.lookupInEpoch(at.Consumer, at.Epoch)
	return err == nil && at.Offset > r.Consumer.Next && !r.IsUsedByGroup
}

// flush proposes the pending commits. It schedules itself again until all are applied or obsolete, or the term ends.
func (t *term) flush() {
	t.mu.Lock()
	var marks []record.Mark
	for name, at := range t.pendingCommits {
		if t.isAhead(at) {
			// The commit stays pending until it is applied. Otherwise a call in between would get finished records again.
			marks = append(marks, at)
		} else {
			delete(t.pendingCommits, name)
		}
	}
	t.mu.Unlock()
	if len(marks) == 0 {
		return
	}
	for chunk := range slices.Chunk(marks, entry.MaxMarks) {
		_, _ = t.raft.Mark(chunk...) // the next flush sees whether it worked
	}
	time.AfterFunc(commitDelay, t.flush)
}

// Commit advances the cursor to the offset in the done token, and returns when that is durable.
func (d *Dispatcher) Commit(ctx context.Context, name record.Consumer, done string) error {
	marks, err := parseTokens(name, "done", done)
	if err == nil {
		_, err = pack.Await(ctx, pack.MaxWait, func() (any, error) { return nil, d.Resolve(&marks[0]) })
	}
	if err != nil {
		return err
	}
	verdicts, err := d.commitMarks(ctx, marks...)
	if err != nil || verdicts[0] == machine.AlreadyDone {
		return err
	}
	return refusal(name, verdicts[0])
}
