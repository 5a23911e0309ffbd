package dispatch_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

func (l *leader) move(delay time.Duration, offsets ...record.Offset) int {
	l.t.Helper()
	return l.count(l.d.Move(l.ctx, mail, offsets, dispatch.Move{Delay: delay}))
}

func TestAMoveTakesOnlyJobsThatHoldNoKey(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.set(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.write(keyed("a"), keyed("b"), keyed("c"), keyed("c"), keyed("d"))
		receipts := l.receive(all, "0/1 1/1 2/1 4/1")
		l.ack(dispatch.GiveUp, receipts[0], machine.Accepted)
		l.send(dispatch.Ack{Action: dispatch.Retry, Receipts: receipts[1:2], Delay: time.Hour})
		l.ack(dispatch.Done, receipts[3], machine.Accepted)
		l.schedule(time.Hour, 1)
		l.write(keyed("a"), keyed("a"))

		require.Equal(t, 4, l.move(5*time.Second, 7, 0, 1, 2, 3, 4, 5, 6, 7))
		l.elect()
		l.list("0:scheduled 1:delayed 2:leased 3:blocked 5:scheduled 6:scheduled 7:scheduled")
		advance(5*time.Second - time.Millisecond)
		l.receive(all, "")
		advance(time.Millisecond)
		l.ack(dispatch.Done, l.receive(all, "0/1 5/1")[0], machine.Accepted)
		l.receive(all, "6/1")
	})
}

func TestARefusedMoveChangesNoJob(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.receive(all, "")
		l.schedule(time.Hour, 1)
		l.fill(2)
		offsets := []record.Offset{0, 1, 2}
		advance(time.Minute)
		l.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "orders", Config: record.TopicConfig{RetainAge: 2 * time.Hour}, Fields: record.SetsRetainAge}))
		_, err := l.d.Move(l.ctx, mail, offsets, dispatch.Move{Delay: 119 * time.Minute})
		require.ErrorContains(t, err, "keeps its record for only 2h")
		_, err = l.d.Move(l.ctx, mail, offsets, dispatch.Move{At: time.Now().AddDate(2, 0, 0).UnixNano()})
		require.ErrorContains(t, err, "366 days")
		l.apply(entry.SetFormat(l.m.Format(), entry.Limits{Max: 9, Queues: 9, Jobs: 2}))
		_, err = l.d.Move(l.ctx, mail, offsets, dispatch.Move{Delay: time.Hour})
		l.requireRefused(machine.TooManyJobs, err)
		l.list("0:scheduled 1:ready 2:ready")
	})
}

func TestAMoveInto1970GivesNoPriority(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.receive(all, "")
		l.schedule(time.Hour, 1)
		require.Equal(t, 1, l.count(l.d.Move(l.ctx, mail, []record.Offset{0}, dispatch.Move{At: int64(3 * time.Millisecond)})))
		require.Equal(t, record.DueAt(time.Now()), l.state(mail).Jobs.Get(0).Time)
	})
}

func TestAMoveInFlightHidesItsJob(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.receive(all, "")
		l.fill(2)
		l.d = dispatch.New(slowRaft{l}, l.topics)
		l.d.Lead(l.term)
		first := start(func() int { return l.move(time.Hour, 0) })
		advance(time.Millisecond)
		second := start(func() int { return l.move(2*time.Hour, 0) })
		l.receive(all, "1/1")
		require.Equal(t, []int{1, 1}, []int{<-first, <-second})
		require.Greater(t, time.Until(l.state(mail).Jobs.Get(0).Time.Time()), time.Hour)
	})
}
