package dispatch_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

func (l *leader) limitRows(rows uint32) {
	small := limits
	small.Jobs = rows
	l.apply(entry.SetFormat(l.m.Format(), small))
}

// deleteBelow deletes the records of "orders" below a position, as the topic's own limits would.
func (l *leader) deleteBelow(position record.Position) {
	trim := entry.TopicChange{Op: entry.Trim, Name: "orders", Floor: position}
	require.Equal(l.t, machine.Accepted, l.apply(entry.ChangeTopic(trim)).Change)
}

// Q5
func TestOneOwnerCannotTakeAllRows(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.limitRows(80) // each of the two owners gets 10 more
		l.receive(all, "")
		l.appendPart(record.Part{Topic: "shop", Count: 99, Records: make([]byte, 99)})
		shopTakes := func(queue string) int {
			name := record.Consumer{Topic: "shop", Name: queue, Queue: true}
			_, _, _ = l.d.Receive(l.ctx, dispatch.Caller{Principal: "shop", Creator: 2}, name, dispatch.ReceiveRequest{Max: 99}) // it may hit the limit
			return l.state(name).JobRows
		}
		require.Equal(t, 80, shopTakes("send"))
		l.fill(5)
		require.Zero(t, shopTakes("archive"), "another queue brings no other share")
		l.send(dispatch.Ack{Action: dispatch.GiveUp, Receipts: l.receive(all, "0/1 1/1 2/1 3/1 4/1")[:4]})
		require.Zero(t, l.d.Sweep(l.ctx))
		l.elect()
		require.Equal(t, machine.TooManyJobs, l.schedule(time.Hour, 5))
		require.Equal(t, machine.Accepted, l.schedule(time.Hour, 4))
		l.fill(2)
		l.receive(all, "9/1")
		l.requireLimit("queues.max_jobs")
	})
}

const week = 7 * 24 * time.Hour

func (l *leader) requireLost(jobs uint64) {
	l.t.Helper()
	_, _, err := l.d.ReceiveAny(l.ctx, alice, mail, all)
	require.Equal(l.t, apierr.JobsLost{Topic: "orders", Queue: "mail", Jobs: jobs}, err)
}

func TestAYieldSparesLeasedAndScheduledJobsAndFailsOneReceive(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(2)
		l.send(dispatch.Ack{Action: dispatch.GiveUp, Receipts: l.receive(all, "0/1 1/1")[:1]})
		l.schedule(time.Hour, 1)
		l.schedule(time.Second, 1)
		l.fill(3)
		advance(2 * time.Second)
		require.NoError(t, l.d.Yield(l.ctx, l.state(mail), 6))
		require.EqualValues(t, 3, l.state(mail).Skipped)
		l.elect()
		l.requireLost(4)
		l.list("1:leased 2:scheduled 6:ready")
		l.receive(all, "6/1")
	})
}

func TestAnAbandonedQueueYieldsRowsBeforeSchedulingStops(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.limitRows(100)
		l.receive(all, "")
		advance(2 * week)
		require.Equal(t, machine.Accepted, l.schedule(time.Second, 78))
		advance(week - time.Hour)
		require.Empty(t, l.d.Sweep(l.ctx), "the queue was empty until then")
		advance(2 * time.Hour)
		l.set(record.SetsPaused, record.QueueConfig{Paused: true})
		require.Empty(t, l.d.Sweep(l.ctx), "its workers cannot take jobs")
		l.set(record.SetsPaused, record.QueueConfig{})
		require.Equal(t, []record.Consumer{mail}, l.d.Sweep(l.ctx))
		require.Equal(t, 70, l.m.Summary().JobRows)

		l.requireLost(8)
		require.Equal(t, machine.Accepted, l.schedule(time.Second, 8))
		require.Empty(t, l.d.Sweep(l.ctx), "a worker is back")
	})
}

// Q4
func TestDeadJobsStopTheirQueueAndAreNotForgotten(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.limitRows(100)
		l.fill(80)
		got, _, err := l.d.Receive(l.ctx, alice, mail, dispatch.ReceiveRequest{Max: 72})
		require.NoError(t, err)
		for _, d := range got {
			l.send(dispatch.Ack{Action: dispatch.GiveUp, Receipts: []string{d.Receipt.Token()}})
		}
		l.d.Sweep(l.ctx)
		require.EqualValues(t, 72, l.state(mail).Jobs.Summary().Counts[jobs.Dead])
		l.requireLimit("it has 72 dead jobs")
		_, err = l.d.Cancel(l.ctx, mail, []record.Offset{0, 1, 2})
		require.NoError(t, err)
		l.receiveAfter(0, "72/1")
	})
}

func TestAReadersRowsNeverMakeSchedulingFail(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.limitRows(100)
		spy := record.Consumer{Topic: "orders", Name: "spy", Queue: true}
		spyTakes := func() int {
			got, _, _ := l.d.Receive(l.ctx, dispatch.Caller{Principal: "spy", Creator: 2, IsReader: true}, spy, dispatch.ReceiveRequest{Max: 100}) // it may hit the limit
			return len(got)
		}
		l.fill(100)
		require.Equal(t, 100, spyTakes())
		require.NoError(t, l.change(mail, dispatch.Change{Op: entry.Ensure, Offset: new(record.Offset(100))}))
		l.elect()
		require.Equal(t, machine.Accepted, l.schedule(time.Second, 78))
		require.Equal(t, 100, l.state(spy).JobRows)
		require.Equal(t, machine.TooManyJobs, l.schedule(time.Second, 2), "the limit holds for the other queues")

		_, err := l.d.Purge(l.ctx, spy, new(record.Offset(100)))
		require.NoError(t, err)
		_, err = l.d.Purge(l.ctx, mail, nil)
		require.NoError(t, err)
		require.Zero(t, spyTakes(), "the records have the due time")
		advance(2 * time.Second)
		require.Equal(t, 78, spyTakes()+spyTakes())
	})
}
