package dispatch_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/dispatch"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/jobs"
	"github.com/logd-io/logd/pkg/replica/machine"
)

func TestInFormat2DeliveringAndIdlingCostNoEntry(t *testing.T) {
	inFormat(t, entry.FormatTopics, func(t *testing.T, l *leader) {
		l.receive(all, "")
		l.fill(3)
		entries := l.log.Last()
		r := l.receive(dispatch.ReceiveRequest{Max: 2}, "0/1 1/1")
		l.receive(all, "2/1")
		l.ack(dispatch.Extend, r[0], machine.Accepted)
		require.Equal(t, dispatch.Activity{InFlight: 3}, l.d.Activity(l.state(mail)))
		advance(time.Hour)
		require.Equal(t, entries, l.log.Last())

		l.ack(dispatch.Done, r[1], machine.Accepted)
		l.ack(dispatch.Done, r[1], machine.AlreadyDone)
		l.receive(all, "0/2")
		l.elect()
		l.receive(all, "0/2 2/2")
	})
}

func TestInFormat2OnlyDoneCountsWithAnOldReceipt(t *testing.T) {
	inFormat(t, entry.FormatTopics, func(_ *testing.T, l *leader) {
		l.fill(1)
		first := l.receiveAfter(0, "0/1")
		advance(lease - time.Second)
		l.ack(dispatch.Extend, first, machine.Accepted)
		second := l.receiveAfter(lease, "0/2")
		l.elect()
		l.ack(dispatch.Extend, second, machine.Accepted) // the new leader adopts the lease
		l.receive(all, "")
		l.elect()
		current := l.receiveAfter(0, "0/2")
		for _, action := range []dispatch.Action{dispatch.Retry, dispatch.GiveUp, dispatch.Extend} {
			l.ack(action, first, machine.Stale)
			l.ack(action, second, machine.Stale)
		}
		l.ack(dispatch.Done, first, machine.Accepted)
		l.ack(dispatch.GiveUp, current, machine.AlreadyDone)
		l.receive(longWait, "")
	})
}

func TestInFormat2ARetryCountsOnceAndKeepsItsDelay(t *testing.T) {
	inFormat(t, entry.FormatTopics, func(t *testing.T, l *leader) {
		retry := func(receipt string) {
			got, _, err := l.d.Ack(l.ctx, mail, dispatch.Ack{Action: dispatch.Retry, Receipts: []string{receipt, receipt}, Delay: 1200 * time.Millisecond})
			require.NoError(t, err)
			require.Equal(t, []machine.Verdict{machine.Accepted, machine.Stale}, got)
		}
		l.fill(1)
		retry(l.receiveAfter(0, "0/1"))
		retry(l.receiveAfter(1200*time.Millisecond, "0/2"))
		l.elect()
		l.receiveAfter(1800*time.Millisecond, "0/3") // at the next whole second
	})
}

func TestInFormat2ASlowRecordTakesOneSlotOfTheWindow(t *testing.T) {
	inFormat(t, entry.FormatTopics, func(t *testing.T, l *leader) {
		l.set(record.SetsMaxOpen, record.QueueConfig{MaxOpen: 2})
		l.fill(20)
		receipt := l.receive(all, "0/1 1/1")[1]
		for i := 2; i < 10; i++ {
			l.ack(dispatch.Done, receipt, machine.Accepted)
			receipt = l.receive(all, fmt.Sprintf("%d/1", i))[0]
		}
		_, _, err := l.d.Receive(l.ctx, alice, mail, dispatch.ReceiveRequest{Wait: time.Second})
		require.ErrorContains(t, err, "max_in_flight")

		forged := record.Mark{Consumer: mail, Epoch: l.state(mail).Epoch, Offset: 10, Attempt: 1, Term: 1}
		for action := range dispatch.Extend + 1 {
			_, _, err = l.d.Ack(l.ctx, mail, dispatch.Ack{Action: action, Receipts: []string{forged.Token()}})
			l.requireRefused(machine.NotDelivered, err)
		}
		l.requireRefused(machine.Shrinks, l.change(mail, dispatch.Change{Op: entry.Configure, Fields: record.SetsMaxOpen, QueueConfig: record.QueueConfig{MaxOpen: 1}}))
		l.set(record.SetsMaxOpen, record.QueueConfig{MaxOpen: 3})
		l.elect()
		l.receive(all, "0/1 9/1 10/1")
	})
}

func TestInFormat2RecordsOfOneKeyGoInOrder(t *testing.T) {
	inFormat(t, entry.FormatTopics, func(_ *testing.T, l *leader) {
		l.set(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.write(keyed("a"), keyed("a"), keyed("b"), keyed(""), keyed(""), keyed("a"))
		r := l.receive(all, "0/1 2/1 3/1 4/1")
		l.ack(dispatch.Retry, r[0], machine.Accepted)
		l.ack(dispatch.Done, l.receive(all, "0/2")[0], machine.Accepted)
		l.receive(all, "1/1")
		l.set(record.SetsLease, record.QueueConfig{Lease: time.Second})
		l.elect()
		r = l.receive(all, "3/1 4/1")
		l.write(keyed("a"), keyed("c"))
		for _, receipt := range append(r, l.receive(all, "7/1")...) {
			l.ack(dispatch.Done, receipt, machine.Accepted)
		}
		l.receiveAfter(lease, "1/1") // the record's worker still has the lease from before the setting changed
		l.elect()
		l.receiveAfter(time.Second, "1/1")
	})
}

func TestInFormat2ConsumersShareTheStateWithTopics(t *testing.T) {
	inFormat(t, entry.FormatTopics, func(t *testing.T, l *leader) {
		l.fill(1)
		l.receive(dispatch.ReceiveRequest{Worker: "w"}, "0/1")
		create := func(by dispatch.Caller, queue bool, want machine.Verdict) (n int) {
			for ; ; n++ {
				name := record.Consumer{Topic: "orders", Name: fmt.Sprint(by.Principal, n), Queue: queue}
				if _, err := l.d.Change(l.ctx, by, name, dispatch.Change{Op: entry.Ensure}); err != nil {
					l.requireRefused(want, err)
					return n
				}
			}
		}
		require.Equal(t, 26, create(alice, true, machine.ShareFull))
		create(alice, false, machine.ShareFull)
		require.InDelta(t, 1, l.topics.Usage().FullestShare, 0.01)
		l.requireRefused(machine.ShareFull, l.change(mail, dispatch.Change{Op: entry.Configure, Fields: record.SetsMaxOpen, QueueConfig: record.QueueConfig{MaxOpen: 600}}))
		require.Equal(t, 245, create(dispatch.Caller{Principal: "admin"}, true, machine.StateFull))
		l.elect()
		l.ack(dispatch.Done, l.receive(all, "0/1")[0], machine.Accepted)
		l.changeTopic(entry.Delete, "orders")
		require.Empty(t, l.topics.Consumers())
		require.Less(t, l.topics.Usage().StateBytes, 200)
	})
}

func TestInFormat2AWindowFullOfOneKeyIsReported(t *testing.T) {
	inFormat(t, entry.FormatTopics, func(t *testing.T, l *leader) {
		l.set(record.SetsByKey|record.SetsMaxOpen, record.QueueConfig{ByKey: true, MaxOpen: 2})
		l.write(keyed("a"), keyed("a"), keyed("b"))
		l.receive(all, "0/1")
		_, _, err := l.d.Receive(l.ctx, alice, mail, all)
		require.ErrorAs(t, err, new(*dispatch.LimitError))
	})
}

func TestTheSwitchKeepsLeasesDelaysAndKeys(t *testing.T) {
	for _, leaderDiesFirst := range []bool{false, true} {
		inFormat(t, entry.FormatTopics, func(t *testing.T, l *leader) {
			l.set(record.SetsByKey, record.QueueConfig{ByKey: true})
			l.write(keyed("a"), keyed("b"), keyed("a"), keyed("b"), keyed("c"))
			r := l.receive(all, "0/1 1/1 4/1")
			l.send(dispatch.Ack{Action: dispatch.Retry, Receipts: r[1:2], Delay: time.Minute - time.Second})
			require.NoError(t, l.Upgrade(l.ctx))
			if !leaderDiesFirst {
				l.d.Sweep(l.ctx)
				require.Equal(t, jobs.Leased, l.state(mail).Jobs.Get(4).State)
			}
			l.elect()
			l.receive(all, "")
			l.ack(dispatch.Done, r[2], machine.Accepted)
			for range 2 {
				advance(20 * time.Second)
				l.receive(all, "")
				l.ack(dispatch.Extend, r[0], machine.Accepted)
			}
			l.ack(dispatch.Done, l.receiveAfter(20*time.Second, "1/2"), machine.Accepted)
			l.ack(dispatch.Done, r[0], machine.Accepted)
			l.receive(all, "2/1 3/1")
		})
	}
}

func TestInFormat2SwitchingOffByKeyEndsTheWait(t *testing.T) {
	inFormat(t, entry.FormatTopics, func(_ *testing.T, l *leader) {
		l.set(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.write(keyed("a"), keyed("a"))
		l.elect()
		l.receive(all, "")
		l.set(record.SetsByKey, record.QueueConfig{})
		l.receive(all, "0/1 1/1")
	})
}

func TestOnlyOperatorsSwitchTheFormat(t *testing.T) {
	inFormat(t, entry.FormatTopics, func(t *testing.T, l *leader) {
		l.set(record.SetsDeadAge|record.SetsBackoff, record.QueueConfig{}.Effective())
		l.fill(2)
		l.ack(dispatch.Release, l.receive(all, "0/1 1/1")[0], machine.Accepted)
		l.list("0:ready 1:leased")
		require.Zero(t, l.count(l.d.RedriveDead(l.ctx, mail)))
		require.Equal(t, entry.FormatTopics, l.topics.Format())
		require.Equal(t, 1, l.count(l.d.Cancel(l.ctx, mail, []record.Offset{0})))
		l.elect()
		l.list("1:leased")
	})
}

func TestInFormat2AnUnreadableJobKeepsItsPlaceInItsKey(t *testing.T) {
	inFormat(t, entry.FormatTopics, func(t *testing.T, l *leader) {
		l.set(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.write(keyed("a"))
		l.write(keyed("a"))
		receipts := l.receive(all, "0/1")
		l.elect()
		advance(lease + time.Second)
		l.log.SetLowest(1) // the first record is unreadable, but not deleted
		verdicts, _, err := l.d.Ack(l.ctx, mail, dispatch.Ack{Action: dispatch.Extend, Receipts: receipts})
		require.NoError(t, err)
		delivered, _, _ := l.d.Receive(l.ctx, alice, mail, all)
		require.Empty(t, delivered)
		require.Equal(t, []machine.Verdict{machine.Stale}, verdicts)
	})
}
