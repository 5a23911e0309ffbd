package dispatch_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// These tests let one change overlap another: a Done and the next leases, or a job and a new lease or limit.

// slowRaft takes a second to commit marks.
type slowRaft struct{ *leader }

func (s slowRaft) Mark(marks ...record.Mark) (dispatch.Proposal, error) {
	applied := make(chan dispatch.Proposal, 1)
	time.AfterFunc(time.Second, func() {
		p, _ := s.leader.Mark(marks...)
		applied <- p
	})
	return func(ctx context.Context) ([]machine.Verdict, error) { return (<-applied)(ctx) }, nil
}

// nextAfter finishes a job as the worker "w", and returns the next one.
func (l *leader) nextAfter(receipt string) []dispatch.Delivery {
	f := dispatch.Finish{Queue: mail, Receipts: []string{receipt}, Next: 1, Worker: "w"}
	l.d.Finish(l.ctx, alice.Principal, &f)
	require.NoError(l.t, f.Err)
	return f.Deliveries
}

func TestAnAckKeepsTheOrderOfAStrictQueueWithKeys(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.set(record.SetsByKey|record.SetsMaxOpen, record.QueueConfig{ByKey: true, MaxOpen: 1})
		l.write(keyed("a"), keyed("a"), keyed("b"))
		require.EqualValues(t, 1, l.nextAfter(l.receive(all, "0/1")[0])[0].Receipt.Offset)
	})
}

func TestALateAckDoesNotRedeliverItsOwnJob(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(1)
		late := l.receive(all, "0/1")[0]
		advance(lease)
		l.receive(dispatch.ReceiveRequest{Worker: "w"}, "0/2")
		require.Empty(t, l.nextAfter(late))
	})
}

func TestAWaitingProcessDoesNotHideAnIsolatedJobFromOthers(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(2)
		l.set(record.SetsMaxAttempts, record.QueueConfig{MaxAttempts: 2})
		l.receive(all, "0/1 1/1")
		advance(lease)
		a := dispatch.ReceiveRequest{Process: "a", Wait: lease / 2}
		l.receive(a, "0/2")
		l.send(dispatch.Ack{Action: dispatch.Release, Delay: time.Second, Receipts: l.receive(all, "1/2")})
		waiting := start(func() []string { return l.receive(a, "") })
		l.receiveAfter(time.Second, "1/2")
		require.Empty(t, <-waiting)
	})
}

func TestTheReceiptOfADeletedRecordIsStaleAfterARewind(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(3)
		r := l.receive(all, "0/1 1/1 2/1")
		l.set(record.SetsMaxOpen, record.QueueConfig{MaxOpen: 1})
		require.NoError(t, l.change(mail, dispatch.Change{Op: entry.Rewind}))
		l.deleteBelow(3)
		l.ack(dispatch.Done, r[2], machine.Stale)
	})
}

func TestGivingUpADeletedRecordReportsARefusal(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.d = dispatch.New(slowRaft{l}, l.topics)
		l.d.Lead(l.term)
		l.fill(1)
		receipts := l.receive(all, "0/1")
		l.deleteBelow(1)
		time.AfterFunc(time.Second/2, func() { l.changeTopic(entry.Delete, "orders") })
		_, _, err := l.d.Ack(l.ctx, mail, dispatch.Ack{Action: dispatch.GiveUp, Receipts: receipts})
		l.requireRefused(machine.Moved, err)
	})
}

func TestARetryKeepsItsDelayIfItsLeaseExpiresDuringTheCommit(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.d = dispatch.New(slowRaft{l}, l.topics)
		l.d.Lead(l.term)
		l.set(record.SetsLease, record.QueueConfig{Lease: time.Second / 2})
		l.fill(1)
		go l.send(dispatch.Ack{Action: dispatch.Retry, Delay: time.Hour, Receipts: l.receive(all, "0/1")})
		l.receive(longWait, "")
	})
}

func TestTheNextLeaderGrantsWhatARedeliveryHasPromised(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.fill(1)
		for _, d := range []time.Duration{lease, time.Minute} {
			l.set(record.SetsLease, record.QueueConfig{Lease: d})
			l.receive(dispatch.ReceiveRequest{Worker: "w"}, "0/1")
			l.elect()
		}
		l.receiveAfter(time.Minute, "0/1")
	})
}

func TestAQueueDrainsThoughItsFreshRowsFillALoweredLimit(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.receive(all, "")
		l.fill(3)
		l.count(l.d.Cancel(l.ctx, mail, []record.Offset{2}))
		lowered := limits
		lowered.Jobs = 1
		l.apply(entry.SetFormat(entry.NewestFormat, lowered))
		for offset := range 2 {
			l.send(dispatch.Ack{Receipts: l.receive(dispatch.ReceiveRequest{}, fmt.Sprint(offset, "/1"))})
		}
	})
}

func TestLookingForEvictedJobsDoesNotDeadlockWithACopyOfTheCatalog(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.receive(all, "")
		l.schedule(0, 500)
		l.log.SetLowest(500) // reads go to the packs, and fail
		l.d.AssumeEvicted(l.state(mail))
		ctx, stop := context.WithCancel(l.ctx)
		defer stop()
		go func() {
			for ctx.Err() == nil {
				_, _ = l.topics.Moment(ctx)
			}
		}()
		for range 100 {
			got, _, err := l.d.Receive(l.ctx, alice, mail, all)
			require.Error(t, err)
			require.Empty(t, got)
		}
	})
}
