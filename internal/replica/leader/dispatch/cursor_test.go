package dispatch_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

func only(name record.Consumer) catalog.CursorScope { return catalog.CursorScope{Consumer: name} }

func whole(name record.Consumer) catalog.CursorScope {
	return catalog.CursorScope{Consumer: name, IsWhole: true}
}

func ask(name record.Consumer, done string, wait time.Duration) dispatch.CursorAsk {
	return dispatch.CursorAsk{CursorScope: only(name), Done: done, Wait: wait}
}

func askAll(name record.Consumer, done string, wait time.Duration) dispatch.CursorAsk {
	return dispatch.CursorAsk{CursorScope: whole(name), Done: done, Wait: wait}
}

// next requires that the cursor "billing" delivers the record at offset. It returns the token that marks the record as
// done.
func (l *leader) next(done string, offset record.Offset) string {
	l.t.Helper()
	s, err := l.d.Next(l.ctx, alice, ask(billing, done, time.Minute))
	require.NoError(l.t, err)
	require.Len(l.t, s.Records, 1)
	require.Equal(l.t, offset+1, s.Done.Offset)
	return s.Done.Token()
}

func (l *leader) nextErr(done string) error {
	_, err := l.d.Next(l.ctx, alice, ask(billing, done, time.Minute))
	return err
}

func (l *leader) holdExclusive(done string) *dispatch.Hold {
	h, err := l.d.Hold(l.ctx, alice, billing, done, true)
	require.NoError(l.t, err)
	return h
}

func TestBackgroundCommitsShareOneEntry(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(9)
		first := l.next("", 0)
		l.next("", 0)
		entries := l.log.Last()
		done := l.next(l.next(l.next(first, 1), 2), 3)
		l.next("", 3)
		l.next(first, 3)
		advance(time.Hour)
		require.Equal(t, entries+1, l.log.Last())
		l.elect()
		l.next("", 3)

		l.fail(errFull, nil)
		done = l.next(done, 4)
		advance(time.Second)
		require.ErrorIs(t, l.d.Commit(l.ctx, only(billing), done), errFull)
		l.fail(nil, nil)
		advance(time.Second)
		require.EqualValues(t, 4, l.state(billing).Next, "the flush is repeated")

		require.NoError(t, l.d.Commit(l.ctx, only(billing), done))
		require.NoError(t, l.d.Commit(l.ctx, only(billing), first))
		lag, err := l.topics.Consumers.Lag(l.state(billing), time.Now())
		require.NoError(t, err)
		require.Equal(t, catalog.Lag{Records: 4, Age: time.Hour + 2*time.Second}, lag)
	})
}

func TestACursorWaitsForARecord(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		began := time.Now()
		s, err := l.d.Next(l.ctx, alice, ask(billing, "", time.Minute))
		require.NoError(t, err)
		require.Empty(t, s.Records)
		done := start(func() string { return l.next(s.Done.Token(), 0) })
		l.fill(1)
		ended := start(func() error { return l.nextErr(<-done) })
		l.elect()
		require.ErrorIs(t, <-ended, errDeposed)
		require.Equal(t, time.Minute, time.Since(began))
	})
}

func TestANewEpochInvalidatesTokensAndPendingCommits(t *testing.T) {
	for name, move := range map[string]func(*leader){
		"rewound": func(l *leader) { require.NoError(l.t, l.change(billing, dispatch.Change{Op: entry.Rewind})) },
		"deleted": func(l *leader) { require.NoError(l.t, l.change(billing, dispatch.Change{Op: entry.Remove})) },
		"taken over": func(l *leader) {
			l.holdExclusive("").Release()
			require.EqualValues(l.t, 1, l.state(billing).Next, "a takeover keeps the pending commit")
			require.NoError(l.t, l.change(billing, dispatch.Change{Op: entry.Rewind}))
		},
		"topic made again": func(l *leader) {
			l.changeTopic(entry.Delete, "orders")
			l.changeTopic(entry.Create, "orders")
			l.fill(2)
		},
		"cluster rebuilt": func(l *leader) {
			l.apply(entry.ReplaceCluster("11111111-1111-4111-8111-111111111111", "22222222-2222-4222-8222-222222222222"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(t *testing.T, l *leader) {
				l.fill(1)
				done := l.next("", 0)
				waiting := start(func() error { return l.nextErr(done) })
				move(l)
				require.ErrorAs(t, <-waiting, new(*dispatch.RefusedError))
				l.next("", 0)
				l.requireRefused(machine.Moved, l.nextErr(done))
				l.requireRefused(machine.Moved, l.d.Commit(l.ctx, only(billing), done))
				advance(time.Second)
				l.next("", 0)
			})
		})
	}
}

func TestACursorNeverPassesTheEndOfItsTopic(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(1)
		forged, err := record.ParseToken("done", l.next("", 0))
		require.NoError(t, err)
		forged.Epoch, forged.Offset = l.state(billing).Epoch, 2
		l.requireRefused(machine.NotDelivered, l.nextErr(forged.Token()))
		l.requireRefused(machine.NotDelivered, l.d.Commit(l.ctx, only(billing), forged.Token()))
		require.ErrorAs(t, l.change(billing, dispatch.Change{Op: entry.Rewind, Offset: &forged.Offset}), new(*commitlog.OutOfRangeError))
	})
}

func TestRetentionOvertakesACursor(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(5)
		l.fill(5)
		done := l.next("", 0)
		l.apply(entry.SetLowest(5))
		h, err := l.d.Hold(l.ctx, alice, billing, "", false)
		require.NoError(t, err)
		s, err := l.d.Next(l.ctx, alice, ask(billing, done, 0))
		require.NoError(t, err)
		require.Equal(t, []uint64{5, 5, 4, 6}, []uint64{h.Skipped, uint64(h.At.Offset), s.Skipped, uint64(s.Done.Offset)})
	})
}

func TestOneExclusiveStreamOwnsACursor(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(5)
		standby := func() *dispatch.Hold { return l.holdExclusive("") }
		first := l.holdExclusive("")
		at := first.At
		at.Offset = 2
		require.NoError(t, l.d.Commit(l.ctx, only(billing), at.Token()))
		at.Offset = 4

		l.elect()
		require.ErrorIs(t, first.Wait(l.ctx), errDeposed)
		waiting := start(standby)
		advance(time.Second)
		back := l.holdExclusive(at.Token())
		require.Equal(t, at, back.At, "the owner resumes under a new leader")
		again := l.holdExclusive(at.Token())
		l.requireRefused(machine.Moved, back.Wait(l.ctx))
		back.Release()
		advance(time.Hour)
		require.Empty(t, waiting)
		require.True(t, l.d.Activity(l.state(billing)).Owned)

		again.Release()
		require.EqualValues(t, 2, (<-waiting).At.Offset)
		l.requireRefused(machine.Moved, l.d.Commit(l.ctx, only(billing), at.Token()))
		_, err := l.d.Hold(l.ctx, alice, billing, at.Token(), true)
		l.requireRefused(machine.Moved, err)

		l.elect()
		began := time.Now()
		standby()
		require.Equal(t, 3*time.Second, time.Since(began), "a standby waits out the grace period for the previous term's owner")
	})
}

func TestWaitingCallsAreBounded(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		var last *dispatch.Hold
		for _, c := range []struct {
			principal string
			want      int
		}{{"alice", dispatch.MaxWaiting / 2}, {"bob", dispatch.MaxWaiting / 2}, {"carol", 0}} {
			for n := 0; ; n++ {
				h, err := l.d.Hold(l.ctx, dispatch.Caller{Principal: c.principal}, billing, "", false)
				if err != nil || n > c.want {
					require.Equal(t, c.want, n)
					break
				}
				last = h
			}
		}
		require.ErrorAs(t, l.nextErr(""), new(apierr.Overloaded))
		_, _, err := l.d.Receive(l.ctx, dispatch.Caller{}, mail, dispatch.ReceiveRequest{Wait: time.Second})
		require.ErrorAs(t, err, new(apierr.Overloaded))
		last.Release()
		_, _, err = l.d.Receive(l.ctx, dispatch.Caller{}, mail, dispatch.ReceiveRequest{Wait: time.Second})
		require.NoError(t, err)
	})
}

func TestAStandbyDoesNotCreateADeletedCursorAgain(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.holdExclusive("")
		standby := start(func() error {
			_, err := l.d.Hold(l.ctx, alice, billing, "", true)
			return err
		})
		require.NoError(t, l.change(billing, dispatch.Change{Op: entry.Remove}))
		l.requireRefused(machine.Moved, <-standby)
		require.Nil(t, l.state(billing))
	})
}

// emptyStep returns the token of a read that finds no record.
func (l *leader) emptyStep(done string) string {
	l.t.Helper()
	s, err := l.d.Next(l.ctx, alice, ask(billing, done, time.Second))
	require.NoError(l.t, err)
	require.Empty(l.t, s.Records)
	return s.Done.Token()
}

func (l *leader) plainToken(offset record.Offset) string {
	return (&record.Mark{Consumer: billing, Epoch: l.state(billing).Epoch, Offset: offset}).Token()
}

func TestACursorsTokenFitsOnlyItsRecord(t *testing.T) {
	var kept, lost string
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(1)
		kept = l.next("", 0)
		l.fill(1)
		lost = l.next(kept, 1)
		require.Equal(t, lost, l.emptyStep(lost))
		require.Equal(t, l.plainToken(0), l.emptyStep(""), "it finishes nothing")
	})
	withLeader(t, func(t *testing.T, l *leader) { // the same log, up to the first record
		l.fill(1)
		require.Equal(t, kept, l.next("", 0))
		for range 2 { // beyond the end, and then for another record
			l.requireRefused(machine.Moved, l.nextErr(lost))
			l.requireRefused(machine.Moved, l.d.Commit(l.ctx, only(billing), lost))
			_, err := l.d.Hold(l.ctx, alice, billing, lost, false)
			l.requireRefused(machine.Moved, err)
			advance(time.Second)
			l.fill(1)
		}
		require.Zero(t, l.state(billing).Next)
		l.next(kept, 1)
		require.NoError(t, l.d.Commit(l.ctx, only(billing), l.plainToken(2)), "as from a released proxy")
	})
}

func TestACursorsTokenOutlivesItsRecord(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		done := l.emptyStep("")
		require.Equal(t, l.plainToken(0), done)
		l.fill(2)
		done = l.next(done, 0)
		l.apply(entry.SetLowest(2))
		done = l.emptyStep(done)
		require.NoError(t, l.d.Commit(l.ctx, only(billing), done))
		l.fill(1)
		l.next(done, 2)
	})
}

// lateApplier has a committed record that it applies only when a call waits for it.
type lateApplier struct{ *leader }

func (l lateApplier) ReadIndex(context.Context) (record.Position, error) {
	l.fill(1)
	return 0, nil
}

func TestAFollowerMayDeliverBeforeTheLeaderApplies(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		done := l.holdExclusive("").At
		done.Epoch, done.Offset = done.Epoch^record.CheckOf(time.Now().UnixNano()), 1
		d := dispatch.New(lateApplier{l}, l.topics)
		d.Lead(l.term)
		require.NoError(t, d.Commit(l.ctx, only(billing), done.Token()))
	})
}

// standBy starts n standbys, and returns their holds as they get them.
func (l *leader) standBy(n int, patience time.Duration) <-chan *dispatch.Hold {
	holds := make(chan *dispatch.Hold, n)
	for range n {
		go func() {
			if h, err := l.d.TakeOver(l.ctx, alice, only(billing), "", patience); err == nil {
				holds <- h
			}
		}()
	}
	advance(0)
	return holds
}

func TestAStandbyReplacesOnlyAHungOwner(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.holdExclusive("")
		holds := l.standBy(3, time.Minute)
		advance(time.Hour)
		require.Empty(t, holds, "the owner is idle")
		l.fill(2)
		l.apply(entry.SetLowest(2))
		advance(time.Hour)
		require.Empty(t, holds, "retention has left nothing to commit")
		l.fill(9)
		for next := range record.Offset(3) {
			advance(59 * time.Second)
			require.NoError(t, l.d.Commit(l.ctx, only(billing), l.plainToken(3+next)), "the owner is slow")
		}

		advance(59 * time.Second)
		l.fill(1) // neither a record, a repeated commit nor a new stream is progress
		require.NoError(t, l.d.Commit(l.ctx, only(billing), l.plainToken(5)))
		owner := l.holdExclusive(l.plainToken(5))
		for range 3 {
			late := l.plainToken(6)
			require.Empty(t, holds)
			advance(time.Second)
			require.Len(t, holds, 1, "each owner gets the whole time")
			l.requireRefused(machine.Moved, owner.Wait(l.ctx))
			l.requireRefused(machine.Moved, l.d.Commit(l.ctx, only(billing), late))
			owner.Release()
			owner = <-holds
			require.EqualValues(t, 5, owner.At.Offset)
			advance(59 * time.Second)
		}
	})
}

func TestAFailoverDoesNotCountAgainstAnOwner(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(1)
		l.holdExclusive("")
		l.elect()
		holds := l.standBy(1, time.Second)
		advance(2 * time.Second)
		l.holdExclusive(l.plainToken(0))
		advance(time.Second)
		require.Empty(t, holds)
		advance(time.Second)
		require.Len(t, holds, 1)
	})
}

func TestATakeOverAtOnceFencesAnIdleOwner(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		owner, began := l.holdExclusive(""), time.Now()
		patient := l.standBy(1, time.Minute)
		for _, done := range []string{owner.At.Token(), ""} {
			h, err := l.d.TakeOver(l.ctx, alice, only(billing), done, 0)
			require.NoError(t, err)
			l.requireRefused(machine.Moved, owner.Wait(l.ctx))
			l.requireRefused(machine.Moved, l.d.Commit(l.ctx, only(billing), owner.At.Token()))
			owner.Release()
			owner = h
		}
		require.Zero(t, time.Since(began))
		advance(time.Hour)
		require.Empty(t, patient)
	})
}
