package dispatch_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// setRate also sets a lease that outlasts the test.
func (l *leader) setRate(limit uint32, period time.Duration) {
	l.set(record.SetsRateLimit|record.SetsRatePeriod|record.SetsLease, record.QueueConfig{RateLimit: limit, RatePeriod: period, Lease: record.MaxLease})
}

func TestEveryLeaseCountsAgainstTheRate(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(20)
		l.setRate(4, 0)
		named := dispatch.ReceiveRequest{Worker: "w", Max: 9}
		l.receive(named, "0/1")
		again := l.receive(named, "0/1")[0] // the same lease
		require.Empty(t, l.nextAfter(again))
		receipt := l.receiveAfter(time.Second/4, "1/1")
		advance(time.Second / 4)
		l.ack(dispatch.Retry, l.nextAfter(receipt)[0].Receipt.Token(), machine.Accepted)
		l.writeUrgent(1, "")
		l.receiveAfter(time.Second/4, "20/1")
		l.ack(dispatch.Retry, l.receiveAfter(time.Second/4, "2/2"), machine.Accepted)
		l.receiveAfter(time.Second/4, "3/1") // fresh jobs keep their turn
		advance(time.Hour)
		l.receive(all, "2/3 4/1 5/1 6/1")
	})
}

func TestNoChangeFillsTheBucket(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(5)
		l.setRate(100, 0)
		advance(time.Minute)
		l.setRate(1, time.Minute)
		l.receive(all, "0/1")
		for _, change := range []func(){
			func() { l.setRate(1, time.Minute) },
			func() { l.setRate(1000, 0) },
			func() { require.NoError(t, l.change(mail, dispatch.Change{Op: entry.Rewind})) },
			l.elect,
		} {
			change()
			l.receive(all, "")
		}
		l.setRate(1, time.Hour)
		time.AfterFunc(time.Second, func() { l.setRate(0, 0) })
		l.receiveAfter(time.Second, "0/1")
	})
}

func TestAReceiverSleepsAtASlowRate(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		var readings atomic.Int64 // each pick reads the clock
		l.d.Clock = clock.Unguarded(func() time.Time {
			readings.Add(1)
			return time.Now()
		})
		l.fill(2)
		l.setRate(1, time.Hour)
		l.fail(errFull, nil)
		_, _, err := l.d.Receive(l.ctx, alice, mail, all)
		require.ErrorIs(t, err, errFull)
		l.fail(nil, nil)
		l.ack(dispatch.Done, l.receiveAfter(0, "0/1"), machine.Accepted) // the failure has cost no token
		advance(56 * time.Minute)
		got := start(func() []string { return l.receive(longWait, "1/1") })
		readings.Store(0)
		for range 239 {
			l.fill(1)
			advance(time.Second)
		}
		require.Zero(t, readings.Load())
		advance(time.Second + time.Millisecond)
		require.Len(t, got, 1)
	})
}

// stalledRaft reports no verdict before a time.
type stalledRaft struct {
	*leader
	until time.Time
}

func (s stalledRaft) Mark(marks ...record.Mark) (dispatch.Proposal, error) {
	applied, err := s.leader.Mark(marks...)
	return func(ctx context.Context) ([]machine.Verdict, error) {
		time.Sleep(time.Until(s.until))
		return applied(ctx)
	}, err
}

func TestASlowCommitEndsInNoBurst(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.d = dispatch.New(stalledRaft{l, time.Now().Add(10 * time.Second)}, l.topics)
		l.d.Lead(l.term)
		l.fill(20)
		l.setRate(2, 0)
		var leases atomic.Int64
		var workers sync.WaitGroup
		defer workers.Wait()
		for range 20 {
			workers.Go(func() {
				got, _, _ := l.d.Receive(l.ctx, alice, mail, longWait)
				leases.Add(int64(len(got)))
			})
		}
		advance(10 * time.Second)
		require.EqualValues(t, 2, leases.Load())
		advance(5 * time.Second)
		require.EqualValues(t, 12, leases.Load())
	})
}

func TestAnIdleQueueSavesUpItsBurst(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		setBurst := func(n uint32) { l.set(record.SetsRateBurst, record.QueueConfig{RateBurst: n}) }
		l.fill(20)
		l.setRate(2, 0)
		advance(time.Minute)
		setBurst(1) // the second token no longer fits
		l.receive(all, "0/1")
		l.receiveAfter(time.Second/2, "1/1")
		setBurst(5) // a larger bucket is not a full one
		l.receive(all, "")
		advance(time.Minute)
		l.receive(all, "2/1 3/1 4/1 5/1 6/1")
		advance(time.Minute)
		l.elect()
		l.receive(all, "")
		setBurst(0)
		advance(time.Minute)
		l.receive(all, "7/1 8/1")
	})
}
