package dispatch_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// oldLeader writes the entries and the tokens of a leader in format 2.
type oldLeader struct {
	l     *leader
	term  uint64
	after func() // what happens right after the switch
}

// fromFormat2 runs a test whose log begins in format 2, with the queue "mail".
func fromFormat2(t *testing.T, test func(t *testing.T, old oldLeader, l *leader)) {
	for name, after := range map[string]func(*leader){
		"first leader": func(l *leader) { l.d.Lead(l.term) },
		"next leader":  (*leader).elect,
	} {
		t.Run(name, func(t *testing.T) {
			inFormat(t, entry.FormatTopics, func(t *testing.T, l *leader) {
				old := oldLeader{l, l.term, func() { after(l) }}
				old.set(0, record.QueueConfig{})
				test(t, old, l)
			})
		})
	}
}

// upgrade elects a leader, which loads a checkpoint of format 2 and commits the switch.
func (o oldLeader) upgrade() {
	o.l.elect()
	o.l.apply(entry.SwitchFormat(entry.Format5, limits, time.Now().UnixNano()))
	o.after()
}

func (o oldLeader) ensure(creator uint64, name record.Consumer, sets record.QueueFields, s record.QueueConfig) machine.Verdict {
	c := entry.ConsumerChange{Op: entry.Ensure, Progress: entry.Progress{Consumer: name}, Fields: sets, Creator: creator}
	if name.Queue {
		c.QueueConfig = record.DefaultQueueConfig().With(s, sets)
	}
	v, err := o.l.Change(o.l.ctx, c)
	require.NoError(o.l.t, err)
	return v
}

func (o oldLeader) set(sets record.QueueFields, s record.QueueConfig) {
	require.Equal(o.l.t, machine.Accepted, o.ensure(alice.Creator, mail, sets, s))
}

func (o oldLeader) mark(a record.Action, offset record.Offset, attempt uint8) *record.Mark {
	return &record.Mark{Consumer: mail, Epoch: o.l.state(mail).Epoch, Offset: offset, Attempt: attempt, Term: o.term, Action: a}
}

// deliver returns a receipt. It has no record check, and the log has no trace of its lease.
func (o oldLeader) deliver(offset record.Offset, attempt uint8) string {
	return o.mark(record.Done, offset, attempt).Token()
}

func (o oldLeader) commit(m *record.Mark, want machine.Verdict) {
	o.l.t.Helper()
	require.Equal(o.l.t, want, o.l.apply(entry.AppendMarks(entry.BeginData(nil, 1), *m)).Outcomes[0].Marks[0])
}

func (o oldLeader) retry(offset record.Offset, attempt uint8, delay time.Duration) {
	m := o.mark(record.Retry, offset, attempt)
	if delay > 0 {
		m.Due = uint32(time.Now().Add(delay).Unix())
	}
	o.commit(m, machine.Accepted)
	o.commit(m, machine.Stale)
}

func TestTheSwitchKeepsFinishedJobsAttemptsAndDelays(t *testing.T) {
	fromFormat2(t, func(t *testing.T, old oldLeader, l *leader) {
		l.fill(8)
		finished := old.deliver(2, 1)
		old.commit(old.mark(record.Done, 1, 1), machine.Accepted)
		old.commit(old.mark(record.Done, 2, 1), machine.Accepted)
		old.commit(old.mark(record.Done, 2, 1), machine.AlreadyDone)
		old.retry(3, 1, 0)
		old.retry(3, 2, 0)
		old.retry(4, 1, time.Minute)
		l.appendPart(record.Part{Topic: "orders.dead", Count: 1, Records: []byte{0}, Done: old.mark(record.GiveUp, 6, 1)})
		old.upgrade()

		l.list("0:ready 3:ready 4:delayed 5:ready 7:ready")
		l.ack(dispatch.Done, finished, machine.AlreadyDone)
		l.send(dispatch.Ack{Receipts: l.receive(all, "0/1 3/3 5/1 7/1")})
		l.ack(dispatch.Done, l.receiveAfter(time.Minute, "4/2"), machine.Accepted)
		require.EqualValues(t, 8, l.state(mail).FirstOpen())
		require.EqualValues(t, 1, l.state(mail).Dead)
	})
}

func TestAReceiptOfFormat2FinishesItsJobButHoldsNoLease(t *testing.T) {
	fromFormat2(t, func(t *testing.T, old oldLeader, l *leader) {
		l.fill(3)
		done, running := old.deliver(0, 1), old.deliver(1, 1)
		input := old.mark(record.Done, 2, 1)
		old.upgrade()

		l.ack(dispatch.Done, done, machine.Accepted)
		for _, action := range []dispatch.Action{dispatch.Retry, dispatch.GiveUp, dispatch.Extend, dispatch.Release} {
			l.ack(action, running, machine.Stale)
		}
		require.NoError(t, l.d.ResolveOutput(input))
		require.Equal(t, machine.Accepted, l.appendPart(record.Part{Topic: "out", Count: 1, Records: []byte{0}, Done: input}))
		l.elect()
		l.receive(all, "1/1")
	})
}

func TestOnlyDoneCountsWithAnOutdatedReceiptOfFormat2(t *testing.T) {
	fromFormat2(t, func(_ *testing.T, old oldLeader, l *leader) {
		l.fill(1)
		first := old.deliver(0, 1)
		old.retry(0, 1, 0)
		second := old.deliver(0, 2)
		old.upgrade()

		l.ack(dispatch.Extend, first, machine.Stale)
		current := l.receiveAfter(0, "0/2")
		for _, action := range []dispatch.Action{dispatch.Retry, dispatch.GiveUp, dispatch.Extend} {
			l.ack(action, first, machine.Stale)
			l.ack(action, second, machine.Stale)
		}
		l.ack(dispatch.Done, first, machine.Accepted)
		l.ack(dispatch.GiveUp, current, machine.AlreadyDone)
	})
}

func TestTheSwitchKeepsDelaysAndKeys(t *testing.T) {
	fromFormat2(t, func(_ *testing.T, old oldLeader, l *leader) {
		old.set(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.write(keyed("a"), keyed("b"), keyed("a"), keyed("b"), keyed("c"))
		a, c := old.deliver(0, 1), old.deliver(4, 1)
		old.retry(1, 1, time.Minute)
		old.upgrade()

		l.receive(all, "")
		l.ack(dispatch.Done, c, machine.Accepted)
		l.ack(dispatch.Done, a, machine.Accepted)
		l.ack(dispatch.Done, l.receiveAfter(0, "2/1"), machine.Accepted)
		l.ack(dispatch.Done, l.receiveAfter(time.Minute, "1/2"), machine.Accepted)
		l.receive(all, "3/1")
	})
}

func TestOnlyKeysFromFormat2WaitForItsLeases(t *testing.T) {
	fromFormat2(t, func(_ *testing.T, old oldLeader, l *leader) {
		l.write(keyed("a"), keyed(""))
		old.set(record.SetsByKey|record.SetsLease, record.QueueConfig{ByKey: true, Lease: time.Second})
		old.upgrade()

		l.write(keyed("a"), keyed("b"))
		l.send(dispatch.Ack{Receipts: l.receive(all, "1/1 3/1")})
		l.receiveAfter(lease, "0/1") // a worker may have the lease from before the setting changed
	})
}

func TestAReceiptOfFormat2OutlivesALoweredMaxInFlight(t *testing.T) {
	fromFormat2(t, func(t *testing.T, old oldLeader, l *leader) {
		l.fill(501)
		old.commit(old.mark(record.Done, 500, 1), machine.NotDelivered)
		require.Equal(t, machine.Shrinks, old.ensure(alice.Creator, mail, record.SetsMaxOpen, record.QueueConfig{MaxOpen: 1}))
		last, forged := old.deliver(499, 1), old.deliver(500, 1)
		old.upgrade()

		l.set(record.SetsMaxOpen, record.QueueConfig{MaxOpen: 1})
		for action := range dispatch.Release + 1 {
			_, _, err := l.d.Ack(l.ctx, mail, dispatch.Ack{Action: action, Receipts: []string{forged}})
			l.requireRefused(machine.NotDelivered, err)
		}
		l.ack(dispatch.Done, last, machine.Accepted)
	})
}

func TestRunNowKeepsTheAttemptsAndKeyOfARetryFromFormat2(t *testing.T) {
	fromFormat2(t, func(t *testing.T, old oldLeader, l *leader) {
		old.set(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.write(keyed("a"), keyed("a"))
		old.retry(0, 1, time.Hour)
		old.upgrade()

		advance(lease)
		require.Equal(t, 1, l.count(l.d.Redrive(l.ctx, mail, []record.Offset{0})))
		l.receive(all, "0/2")
	})
}

func TestARetryFromFormat2KeepsItsDelayBehindATakenKey(t *testing.T) {
	fromFormat2(t, func(_ *testing.T, old oldLeader, l *leader) {
		l.write(keyed("a"), keyed("a"))
		receipt := old.deliver(0, 1)
		old.retry(1, 1, time.Minute)
		old.set(record.SetsByKey, record.QueueConfig{ByKey: true})
		old.upgrade()

		l.receive(all, "")
		l.ack(dispatch.Done, receipt, machine.Accepted)
		l.receiveAfter(time.Minute, "1/2")
	})
}

func TestAnUnreadableJobFromFormat2StaysFirstInItsKey(t *testing.T) {
	fromFormat2(t, func(t *testing.T, old oldLeader, l *leader) {
		old.set(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.write(keyed("a"))
		l.write(keyed("a"))
		receipt := old.deliver(0, 1)
		old.upgrade()

		advance(lease + time.Second)
		l.log.SetLowest(1) // the first record is unreadable, but not deleted
		l.ack(dispatch.Extend, receipt, machine.Stale)
		delivered, _, _ := l.d.Receive(l.ctx, alice, mail, all)
		require.Empty(t, delivered)
	})
}

func TestSkippedJobsOfFormat2StaySkipped(t *testing.T) {
	fromFormat2(t, func(t *testing.T, old oldLeader, l *leader) {
		l.fill(4)
		l.fill(1)
		old.commit(old.mark(record.Done, 1, 1), machine.Accepted)
		l.apply(entry.SetLowest(4))
		old.commit(old.mark(record.Skip, 4, 0), machine.Accepted)
		old.upgrade()

		require.EqualValues(t, 3, l.state(mail).Skipped)
		l.receive(all, "4/1")
	})
}

func TestACursorKeepsItsOffsetTokensAndOwnerAtTheSwitch(t *testing.T) {
	fromFormat2(t, func(t *testing.T, old oldLeader, l *leader) {
		l.fill(4)
		old.ensure(alice.Creator, billing, 0, record.QueueConfig{})
		l.apply(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.TakeOver, Progress: entry.Progress{Consumer: billing}}))
		epoch := l.state(billing).Epoch
		old.commit(&record.Mark{Consumer: billing, Epoch: epoch, Offset: 1}, machine.Accepted)
		done := l.plainToken(2)
		old.upgrade()

		l.next("", 1)
		require.Equal(t, epoch, l.holdExclusive(done).At.Epoch, "the owner returns")
		require.NoError(t, l.d.Commit(l.ctx, only(billing), done))
		done = l.next(done, 2)
		require.NotEqual(t, l.plainToken(3), done, "a new token has a record check")
		require.NoError(t, l.d.Commit(l.ctx, only(billing), done))
		l.next("", 3)
	})
}

func TestAFullStateOfFormat2ReplaysAndSwitches(t *testing.T) {
	fromFormat2(t, func(t *testing.T, old oldLeader, l *leader) {
		l.fill(1)
		create := func(by dispatch.Caller, queue bool, want machine.Verdict) (n int) {
			for ; ; n++ {
				name := record.Consumer{Topic: "orders", Name: fmt.Sprint(by.Principal, n), Queue: queue}
				if v := old.ensure(by.Creator, name, 0, record.QueueConfig{}); v != machine.Accepted {
					require.Equal(t, want, v)
					return n
				}
			}
		}
		require.Equal(t, 26, create(alice, true, machine.ShareFull))
		create(alice, false, machine.ShareFull)
		require.InDelta(t, 1, l.m.FullestShare(), 0.01)
		require.Equal(t, machine.ShareFull, old.ensure(alice.Creator, mail, record.SetsMaxOpen, record.QueueConfig{MaxOpen: 600}))
		require.Equal(t, 245, create(dispatch.Caller{Principal: "admin"}, true, machine.StateFull))
		old.upgrade()

		l.set(record.SetsMaxOpen, record.QueueConfig{MaxOpen: 600})
		l.ack(dispatch.Done, l.receive(all, "0/1")[0], machine.Accepted)
		l.changeTopic(entry.Delete, "orders")
		require.Empty(t, l.topics.Consumers.List())
		require.Less(t, l.m.Summary().StateBytes, 200)
	})
}

func TestAQueueWithoutItsJobTableIsNotServed(t *testing.T) {
	fromFormat2(t, func(t *testing.T, old oldLeader, l *leader) {
		l.fill(1)
		entries := l.log.Last()
		l.d.Lead(l.term)
		_, _, err := l.d.Receive(l.ctx, alice, mail, all)
		require.ErrorIs(t, err, errDeposed)
		_, _, err = l.d.Ack(l.ctx, mail, dispatch.Ack{Receipts: []string{old.deliver(0, 1)}})
		require.ErrorIs(t, err, errDeposed)
		l.d.Sweep(l.ctx)
		require.Equal(t, entries, l.log.Last())
		old.upgrade()
		l.receive(all, "0/1")
	})
}
