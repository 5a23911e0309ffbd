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

func (l *leader) retryIn(delay time.Duration, receipt string) {
	l.send(dispatch.Ack{Action: dispatch.Retry, Delay: delay, Receipts: []string{receipt}})
}

func TestAJobKeepsItsPriority(t *testing.T) {
	first := []record.Offset{0}
	for name, c := range map[string]struct {
		giveBack func(l *leader, receipt string)
		want     string
	}{
		"release":       {func(l *leader, receipt string) { l.ack(dispatch.Release, receipt, machine.Accepted) }, "0/1"},
		"retry":         {func(l *leader, receipt string) { l.retryIn(0, receipt) }, "0/2"},
		"expired lease": {func(*leader, string) { advance(lease) }, "0/2"},
		"delayed retry": {func(l *leader, receipt string) {
			l.retryIn(time.Minute, receipt)
			advance(time.Minute)
		}, "0/2"},
		"failover": {func(l *leader, receipt string) {
			l.retryIn(0, receipt)
			l.elect()
		}, "0/2"},
		"run now": {func(l *leader, receipt string) {
			l.retryIn(time.Hour, receipt)
			l.count(l.d.Redrive(l.ctx, mail, first))
		}, "0/2"},
		"redrive": {func(l *leader, receipt string) {
			l.ack(dispatch.GiveUp, receipt, machine.Accepted)
			l.count(l.d.RedriveDead(l.ctx, mail))
		}, "0/1"},
		"rewind": {func(l *leader, _ string) {
			require.NoError(l.t, l.change(mail, dispatch.Change{Op: entry.Rewind, Offset: new(record.Offset)}))
		}, "0/1"},
	} {
		t.Run(name, func(t *testing.T) {
			withLeader(t, func(_ *testing.T, l *leader) {
				l.receive(all, "")
				l.writeUrgent(5, "")
				receipt := l.receive(oneJob, "0/1")[0]
				l.writeUrgent(9, "")
				l.writeUrgent(1, "")
				l.writeUrgent(5, "")
				l.fill(1)
				c.giveBack(l, receipt)
				for _, want := range []string{"2/1", c.want, "3/1", "1/1", "4/1"} {
					l.receive(oneJob, want)
				}
			})
		})
	}
}

func TestAnUrgentRetryWaitsForItsDelay(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.receive(all, "")
		l.writeUrgent(1, "")
		l.writeUrgent(2, "")
		receipts := l.receive(all, "0/1 1/1")
		l.retryIn(10*time.Second, receipts[0])
		l.retryIn(0, receipts[1])
		l.writeUrgent(9, "")
		j, err := l.d.Job(l.ctx, mail, 1)
		require.NoError(t, err)
		require.EqualValues(t, 2, j.Priority)
		l.receive(all, "1/2 2/1")
		l.receiveAfter(10*time.Second, "0/2")
	})
}

func TestAnUrgentSuspectComesAloneAndInItsPlace(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.receive(all, "")
		l.writeUrgent(2, "")
		l.receive(all, "0/1")
		advance(lease)
		l.writeUrgent(1, "")
		l.writeUrgent(3, "")
		l.fill(1)
		l.receive(all, "1/1")
		l.receive(all, "0/2")
		l.receive(all, "2/1 3/1")
	})
}

func TestAJobHasItsPriorityAfterWaitingForItsKey(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.set(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.write(keyed("a"))
		holder := l.receive(oneJob, "0/1")[0]
		l.writeUrgent(1, "a")
		l.receive(all, "")
		l.writeUrgent(9, "b")
		l.ack(dispatch.Done, holder, machine.Accepted)
		l.receive(oneJob, "1/1")
	})
}

func TestAMovedJobHasNoPriority(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.receive(all, "")
		l.writeUrgent(1, "")
		l.writeUrgent(9, "")
		l.count(l.d.Move(l.ctx, mail, []record.Offset{0}, dispatch.Move{}))
		l.receive(all, "1/1 0/1")
	})
}

func TestALaterQueueFindsPriorities(t *testing.T) {
	fillTopic := func(l *leader) {
		l.fill(1)
		l.writeUrgent(9, "")
		l.writeUrgent(1, "")
		l.fill(1)
	}
	t.Run("in a sweep", func(t *testing.T) {
		withLeader(t, func(_ *testing.T, l *leader) {
			fillTopic(l)
			l.set(0, record.QueueConfig{})
			l.d.Sweep(l.ctx)
			l.receive(all, "2/1 1/1 0/1 3/1")
		})
	})
	t.Run("when a worker reaches them", func(t *testing.T) {
		withLeader(t, func(_ *testing.T, l *leader) {
			fillTopic(l)
			l.receive(all, "0/1")
			l.receive(all, "2/1 1/1 3/1")
		})
	})
}

func TestAJobKeepsItsPriorityAmongPartitions(t *testing.T) {
	for name, giveBack := range map[string]func(l wholeLeader, receipt string){
		"delayed retry": func(l wholeLeader, receipt string) {
			_, _, err := l.d.AckAny(l.ctx, mail, dispatch.Ack{Action: dispatch.Retry, Delay: lease, Receipts: []string{receipt}})
			require.NoError(l.t, err)
		},
		"expired lease": func(wholeLeader, string) {},
	} {
		t.Run(name, func(t *testing.T) {
			withWholeQueue(t, 2, func(_ *testing.T, l wholeLeader) {
				l.take(oneJob, "")
				l.addDue(1, record.Priority(1).Stored())
				giveBack(l, l.take(oneJob, "1/0")[0])
				l.addDue(0, record.Priority(9).Stored())
				l.addDue(0, record.Priority(9).Stored())
				advance(lease - time.Second)
				l.take(oneJob, "0/0")
				advance(time.Second)
				l.take(oneJob, "1/0", "0/1")
			})
		})
	}
}

func TestABatchEndsWhereAnotherPartitionIsMoreUrgent(t *testing.T) {
	withWholeQueue(t, 2, func(_ *testing.T, l wholeLeader) {
		l.take(oneJob, "")
		l.addDue(0, record.Priority(1).Stored())
		l.addDue(0, record.Priority(9).Stored())
		l.addDue(1, record.Priority(5).Stored())
		l.addTo(1)
		l.take(all, "0/0", "1/0", "0/1", "1/1")
	})
}
