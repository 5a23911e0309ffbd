package dispatch_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

func (l *leader) limitRows(rows uint32) {
	small := limits
	small.Jobs = rows
	l.apply(entry.SetFormat(l.m.Format(), small))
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
		l.send(dispatch.Ack{Action: dispatch.GiveUp, Receipts: l.receive(all, "0/1 1/1 2/1 3/1 4/1")})
		require.Zero(t, l.d.SweepRows(l.ctx), "the shop's backlog costs no dead job")
		l.elect()
		require.Equal(t, machine.TooManyJobs, l.schedule(time.Hour, 5))
		require.Equal(t, machine.Accepted, l.schedule(time.Hour, 4))
		l.fill(2)
		l.receive(all, "9/1")
		l.requireLimit("queues.max_jobs")
	})
}

func TestSettledLettersGoOnceTheyArePassed(t *testing.T) {
	for _, pass := range []func(*leader, record.Offset){
		func(l *leader, to record.Offset) {
			cursor := record.Consumer{Topic: "orders.dead", Name: record.RedriveCursor("mail")}
			require.NoError(l.t, l.change(cursor, dispatch.Change{Op: entry.Rewind, Offset: &to}))
		},
		func(l *leader, to record.Offset) {
			l.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Trim, Name: "orders.dead", First: to, Floor: 2 + record.Position(to)}))
		},
	} {
		withLeader(t, func(t *testing.T, l *leader) {
			l.fill(2)
			l.send(dispatch.Ack{Action: dispatch.GiveUp, Receipts: l.receive(all, "0/1 1/1")})
			_, err := l.d.Cancel(l.ctx, mail, []record.Offset{0, 1})
			require.NoError(t, err)
			pass(l, 1)
			advance(99 * 24 * time.Hour)
			entries := l.log.Last()
			l.d.SweepRows(l.ctx)
			require.Equal(t, entries, l.log.Last())
			require.Equal(t, 1, l.m.Summary().JobRows)
			pass(l, 2)
			require.Zero(t, l.d.SweepRows(l.ctx))
			require.Zero(t, l.m.Summary().JobRows)
		})
	}
}

func TestSettledLettersMakeWayAfterDeadJobs(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.fill(2)
		l.send(dispatch.Ack{Action: dispatch.GiveUp, Receipts: l.receive(all, "0/1 1/1")})
		saved := jobs.New(0)
		for i := range record.Offset(10) {
			saved.Settle(i*jobs.BlockLetters + 5)
		}
		l.apply(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.Restore, Progress: l.state(mail).Progress, Pages: slices.Collect(saved.SettledDiff(nil))}))
		l.limitRows(10)
		require.Equal(t, dispatch.Eviction{Queue: mail, Dead: 2}, l.d.SweepRows(l.ctx))
		require.Equal(t, dispatch.Eviction{Queue: mail, Settled: 3}, l.d.SweepRows(l.ctx))
		require.Zero(t, l.d.SweepRows(l.ctx))
		require.False(t, l.state(mail).Jobs.IsSettled(2*jobs.BlockLetters+5))
		require.True(t, l.state(mail).Jobs.IsSettled(3*jobs.BlockLetters+5))
	})
}
