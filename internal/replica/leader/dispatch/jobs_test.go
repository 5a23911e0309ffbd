package dispatch_test

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

func (l *leader) schedule(d time.Duration, n int) machine.Verdict {
	p := record.Part{Topic: "orders", Count: uint32(n), Records: bytes.Repeat(record.AppendToBatch(nil, keyed("")), n)}
	p.Schedule(record.DueAt(time.Now().Add(d)))
	return l.appendPart(p)
}

func (l *leader) send(a dispatch.Ack) {
	l.t.Helper()
	got, _, err := l.d.Ack(l.ctx, mail, a)
	require.NoError(l.t, err)
	require.Equal(l.t, make([]machine.Verdict, len(a.Receipts)), got)
}

// list requires the jobs of "mail", written as "offset:state ...". It reads pages of two.
func (l *leader) list(want string, states ...jobs.State) {
	l.t.Helper()
	var got []string
	for from, more := record.Offset(0), true; more; {
		page, next, err := l.d.Jobs(l.ctx, mail, from, 2, states...)
		require.NoError(l.t, err)
		for _, j := range page {
			got, from = append(got, fmt.Sprintf("%d:%s", j.Offset, j.State)), j.Offset+1
		}
		more = next
	}
	require.Equal(l.t, want, strings.Join(got, " "))
}

func (l *leader) count(n uint64, err error) int {
	l.t.Helper()
	require.NoError(l.t, err)
	return int(n)
}

func (l *leader) requireLimit(text string) {
	l.t.Helper()
	_, _, err := l.d.Receive(l.ctx, alice, mail, all)
	require.ErrorAs(l.t, err, new(apierr.Overloaded))
	require.ErrorContains(l.t, err, text)
}

func TestAScheduledJobComesOnTime(t *testing.T) {
	for _, queueExists := range []bool{true, false} {
		withLeader(t, func(t *testing.T, l *leader) {
			if queueExists {
				l.receive(all, "")
			}
			l.fill(1)
			l.schedule(2*time.Minute, 1)
			l.schedule(time.Minute, 1)
			l.fill(1)
			l.send(dispatch.Ack{Receipts: l.receive(all, "0/1 3/1")})
			l.elect()
			l.ack(dispatch.Done, l.receiveAfter(time.Minute, "2/1"), machine.Accepted)
			for _, want := range []time.Duration{0, 0, time.Minute} {
				lag, err := l.topics.Consumers.Lag(l.state(mail), time.Now())
				require.NoError(t, err)
				require.Equal(t, catalog.Lag{Records: 1, Age: want}, lag)
				advance(time.Minute)
			}
			l.receiveAfter(0, "1/1")
		})
	}
}

func TestALeaseOutlivesItsLeader(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.set(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.write(keyed("a"), keyed("b"), keyed("a"), keyed("c"))
		r := l.receive(dispatch.ReceiveRequest{Max: 2}, "0/1 1/1")
		l.set(record.SetsLease, record.QueueConfig{Lease: time.Minute})
		l.ack(dispatch.Extend, r[0], machine.Accepted)
		advance(lease - time.Second)
		l.elect()
		l.send(dispatch.Ack{Receipts: l.receive(all, "3/1")})
		again := l.receiveAfter(lease, "1/1") // its response may have been lost
		l.ack(dispatch.Extend, r[1], machine.Stale)
		l.ack(dispatch.Done, again, machine.Accepted)
		l.ack(dispatch.Extend, r[0], machine.Accepted)
		l.receiveAfter(time.Minute, "0/2")
		l.ack(dispatch.Done, r[0], machine.Accepted)
		l.receiveAfter(0, "2/1")
	})
}

func TestANamedWorkerGetsALostResponseFromTheNextLeader(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(2)
		w := dispatch.ReceiveRequest{Worker: "w"}
		lost := l.receive(w, "0/1")
		l.elect()
		require.Equal(t, lost, l.receive(w, "0/1"))
	})
}

func TestABusyKeyStopsNoOther(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.set(record.SetsByKey|record.SetsMaxBlocked, record.QueueConfig{ByKey: true, MaxBlocked: 3000})
		l.write(append(slices.Repeat([][]byte{keyed("a")}, 5000), keyed("b"))...)
		receipts := l.receive(all, "0/1")
		l.requireLimit("max_blocked")
		l.set(record.SetsMaxBlocked, record.QueueConfig{})
		l.receive(all, "5000/1")
		for offset := range record.Offset(3) {
			entries, f := l.log.Last(), dispatch.Finish{Queue: mail, Receipts: receipts, Next: 9}
			l.d.Finish(l.ctx, "alice", &f)
			require.Len(t, f.Deliveries, 1)
			require.Equal(t, offset+1, f.Deliveries[0].Receipt.Offset)
			require.Equal(t, entries+1, l.log.Last(), "the ack and the next lease share an entry")
			receipts = []string{f.Deliveries[0].Receipt.Token()}
		}
	})
}

func TestDueAndFreshJobsTakeTurns(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.receive(all, "")
		l.fill(3)
		l.schedule(0, 3)
		for _, want := range []string{"3/1", "0/1", "4/1", "1/1"} {
			l.receiveAfter(0, want)
		}
	})
}

func TestMaxInFlightCountsLeases(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.set(record.SetsMaxOpen, record.QueueConfig{MaxOpen: 2})
		l.fill(9)
		l.send(dispatch.Ack{Action: dispatch.Retry, Receipts: l.receive(all, "0/1 1/1"), Delay: time.Minute})
		r := l.receive(all, "2/1 3/1")
		l.requireLimit("max_in_flight")
		l.set(record.SetsMaxOpen, record.QueueConfig{MaxOpen: 1})
		l.send(dispatch.Ack{Receipts: r})
		l.ack(dispatch.Done, l.receiveAfter(time.Minute, "0/2"), machine.Accepted) // at 1, a retry stops the queue
		l.receive(all, "1/2")
	})
}

func TestBackoffDoublesAndAReleaseIsFree(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.set(record.SetsBackoff|record.SetsMaxBackoff, record.QueueConfig{Backoff: time.Second, MaxBackoff: 3 * time.Second})
		l.fill(1)
		l.send(dispatch.Ack{Action: dispatch.Release, Receipts: l.receive(all, "0/1"), Delay: time.Minute})
		l.send(dispatch.Ack{Action: dispatch.Retry, Receipts: []string{l.receiveAfter(time.Minute, "0/1")}, Delay: time.Hour, UseBackoff: true})
		l.receiveAfter(time.Second, "0/2")
		l.send(dispatch.Ack{Action: dispatch.Retry, Receipts: []string{l.receiveAfter(lease+2*time.Second, "0/3")}, UseBackoff: true})
		l.receiveAfter(3*time.Second, "0/4")
	})
}

// The process takes all jobs that it can get, and crashes before any ack if the bad one is among them.
func TestOnlyTheJobThatCrashesItsProcessDies(t *testing.T) {
	for _, attempts := range []uint8{2, 3, 5} {
		withLeader(t, func(t *testing.T, l *leader) {
			l.set(record.SetsMaxAttempts|record.SetsMaxBackoff, record.QueueConfig{MaxAttempts: attempts, MaxBackoff: time.Second})
			l.fill(10)
			for run := range 30 {
				var receipts []string
				crashes := false
				for range 10 {
					got, _, err := l.d.Receive(l.ctx, alice, mail, dispatch.ReceiveRequest{Max: 3, Process: fmt.Sprint(run)})
					require.NoError(t, err)
					for _, d := range got {
						receipts, crashes = append(receipts, d.Receipt.Token()), crashes || d.Receipt.Offset == 4
					}
				}
				if !crashes && receipts != nil {
					l.send(dispatch.Ack{Receipts: receipts})
				}
				advance(lease)
			}
			l.list("4:dead")
		})
	}
}

// everyState gives "mail" jobs in all states, and returns the receipt of the leased one.
func (l *leader) everyState() string {
	l.set(record.SetsByKey, record.QueueConfig{ByKey: true})
	l.write(keyed("a"), keyed("b"), keyed("c"), keyed("a"))
	r := l.receive(all, "0/1 1/1 2/1")
	l.send(dispatch.Ack{Action: dispatch.Retry, Receipts: r[1:2], Delay: time.Hour, Reason: "x" + strings.Repeat("é", 99)})
	l.ack(dispatch.GiveUp, r[2], machine.Accepted)
	l.schedule(time.Hour, 1)
	l.fill(2)
	l.elect()
	l.list("0:leased 1:delayed 2:dead 3:blocked 4:scheduled 5:ready 6:ready")
	return r[0]
}

func TestOperatorsSeeCancelAndRedriveJobs(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		receipt := l.everyState()
		require.Equal(t, jobs.Counts{jobs.Leased: 1, jobs.Delayed: 1, jobs.Dead: 1, jobs.Blocked: 1, jobs.Scheduled: 1, jobs.Ready: 2}, l.d.Counts(l.state(mail), catalog.Lag{Records: 6}))
		j, err := l.d.Job(l.ctx, mail, 1)
		require.NoError(t, err)
		require.Equal(t, "x"+strings.Repeat("é", 63), j.LastError())
		require.Equal(t, time.Hour, time.Until(j.Time.Time()))
		require.Equal(t, keyed("b"), j.Record)
		_, err = l.d.Cancel(l.ctx, mail, []record.Offset{0, 7})
		require.ErrorAs(t, err, new(*commitlog.OutOfRangeError))

		require.Equal(t, 2, l.count(l.d.Cancel(l.ctx, mail, []record.Offset{0, 6, 6})))
		l.ack(dispatch.Extend, receipt, machine.Stale)
		require.Equal(t, 3, l.count(l.d.Redrive(l.ctx, mail, []record.Offset{0, 1, 2, 3, 4, 4, 5})))
		l.list("1:ready 2:ready 3:ready 4:ready 5:ready", jobs.Ready)
		l.receive(all, "1/2 2/1 3/1 4/1 5/1")
	})
}

func TestAPurgeSparesDeadJobs(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		receipt := l.everyState()
		require.Equal(t, 2, l.count(l.d.Purge(l.ctx, mail, new(record.Offset(3)))))
		l.ack(dispatch.Extend, receipt, machine.Stale)
		l.list("2:dead 3:ready 4:scheduled 5:ready 6:ready")
		l.schedule(time.Hour, 33_000)
		l.schedule(time.Hour, 33_000)
		entries := l.log.Last()
		require.Equal(t, 66_004, l.count(l.d.Purge(l.ctx, mail, nil)))
		require.Equal(t, entries+2, l.log.Last(), "M1")
		require.Equal(t, 1, l.count(l.d.RedriveDead(l.ctx, mail)))
		l.receive(all, "2/1")
	})
}

func TestWorkersOutliveARewind(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		receipt := l.everyState()
		l.receive(all, "5/1 6/1")
		waiting := start(func() string { return l.receiveAfter(0, "0/1") })
		require.NoError(t, l.change(mail, dispatch.Change{Op: entry.Rewind}))
		<-waiting
		l.ack(dispatch.Done, receipt, machine.Stale)
		l.receive(all, "1/1 2/1 5/1 6/1")
	})
}

func TestAReceiptFinishesOnlyItsRecord(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(1)
		advance(1)
		l.fill(1)
		m, err := record.ParseToken("done", l.receive(all, "0/1 1/1")[0])
		require.NoError(t, err)
		for offset, want := range []machine.Verdict{machine.Accepted, machine.AlreadyDone, machine.AlreadyDone} {
			done := m
			done.Offset = record.Offset(offset)
			if offset > 0 {
				l.ack(dispatch.Done, done.Token(), machine.Stale)
				l.ack(dispatch.GiveUp, done.Token(), machine.Stale)
			}
			require.NoError(t, l.d.Resolve(&done))
			require.Equal(t, want, l.appendPart(record.Part{Topic: "out", Count: 1, Records: []byte{0}, Done: &done}))
		}
		l.list("1:leased")
	})
}

func TestAReleasedRedriveFinishesTheDeadJob(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(2)
		l.send(dispatch.Ack{Action: dispatch.GiveUp, Receipts: l.receive(all, "0/1 1/1")})
		s, err := l.d.Next(l.ctx, alice, ask(record.Consumer{Topic: "orders.dead", Name: "redrive.mail"}, "", 0))
		require.NoError(t, cmp.Or(err, l.d.Resolve(&s.Done)))
		l.appendPart(record.Part{Topic: "orders", Count: 1, Records: []byte{0}, Done: &s.Done})
		l.list("1:dead 2:ready")
	})
}

func TestASweepNeedsNoWorkers(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.everyState()
		entries := l.log.Last()
		advance(29 * 24 * time.Hour)
		l.d.Sweep(l.ctx)
		require.Equal(t, entries, l.log.Last())
		advance(2 * 24 * time.Hour)
		l.d.Sweep(l.ctx)
		l.list("", jobs.Dead)
		require.EqualValues(t, 1, l.state(mail).FirstLetter)
		l.deleteBelow(99)
		l.d.Sweep(l.ctx)
		require.EqualValues(t, 5, l.state(mail).Skipped)
		require.Equal(t, 1, l.m.Summary().JobRows, "the leased job")
	})
}

// Q4
func TestAFullTableStillDrains(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		tiny := limits
		tiny.Jobs = 10
		l.apply(entry.SetFormat(entry.NewestFormat, tiny))
		l.receive(all, "")
		require.Equal(t, machine.Accepted, l.schedule(time.Second, 7))
		require.Equal(t, machine.TooManyJobs, l.schedule(time.Second, 1))
		l.fill(5)
		l.send(dispatch.Ack{Action: dispatch.GiveUp, Receipts: l.receive(all, "7/1 8/1 9/1")})
		l.requireLimit("queues.max_jobs")
		advance(time.Second)
		l.receive(all, "0/1 1/1 2/1 3/1 4/1 5/1 6/1")
		_, err := l.d.Cancel(l.ctx, mail, []record.Offset{7, 8, 9})
		require.NoError(t, err)
		l.receive(all, "10/1 11/1")
	})
}

func TestANewQueueFindsScheduledJobsWithoutWorkers(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(600)
		l.schedule(time.Hour, 5000)
		l.set(0, record.QueueConfig{})
		l.elect()
		l.d.Sweep(l.ctx)
		require.Equal(t, jobs.Counts{jobs.Ready: 600, jobs.Scheduled: 5000}, l.d.Counts(l.state(mail), catalog.Lag{Records: 5600}))
		l.receiveAfter(0, "0/1")
	})
}

func TestAMisspeltQueueTakesNothingFromOthers(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		small := limits
		small.Jobs = 100
		l.apply(entry.SetFormat(entry.NewestFormat, small))
		l.everyState()
		l.schedule(time.Hour, 50)
		_, _, err := l.d.Receive(l.ctx, alice, record.Consumer{Topic: "orders", Name: "mial", Queue: true}, all)
		require.NoError(t, err)
		l.d.Sweep(l.ctx)
		l.list("2:dead", jobs.Dead)
		require.Equal(t, machine.Accepted, l.schedule(time.Hour, 1))
		require.Equal(t, machine.TooManyJobs, l.schedule(time.Hour, 1))
		l.write(keyed("a"), keyed("a"), keyed("a"), keyed("z"))
		l.receive(all, "5/1 6/1 61/1") // blocking has capacity beyond scheduling
	})
}

func TestARewindEndsTheLeaseOfADeletedRecord(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(1)
		receipt := l.receiveAfter(0, "0/1")
		require.NoError(t, l.change(mail, dispatch.Change{Op: entry.Rewind}))
		l.schedule(time.Hour, 1) // moves the queue's Next past the job
		l.deleteBelow(1)
		l.ack(dispatch.Extend, receipt, machine.Stale)
	})
}
