package dispatch_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

var oneJob = dispatch.ReceiveRequest{Max: 1}

func (l *leader) writeUrgent(priority record.Priority, key string) {
	p := record.Part{Topic: "orders", Count: 1, Records: record.AppendToBatch(nil, keyed(key))}
	p.Schedule(priority.Stored())
	require.Equal(l.t, machine.Accepted, l.appendPart(p))
}

func TestUrgentJobsComeFirst(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.receive(all, "")
		l.fill(1)
		l.schedule(0, 1)
		for _, p := range []record.Priority{9, 1, 5, 1} {
			l.writeUrgent(p, "")
		}
		l.elect()
		l.receive(oneJob, "3/1")
		l.receive(oneJob, "5/1")
		l.receive(all, "4/1 2/1 0/1 1/1")
	})
}

func TestDueAndFreshJobsTakeTurnsBetweenUrgentOnes(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.receive(all, "")
		l.fill(2)
		l.schedule(0, 2)
		for i, want := range []string{"2/1", "0/1", "3/1", "1/1"} {
			l.writeUrgent(1, "")
			l.receive(oneJob, fmt.Sprint(4+i, "/1"))
			l.receive(oneJob, want)
		}
	})
}

func TestAnUrgentJobWaitsForItsKey(t *testing.T) {
	withLeader(t, func(_ *testing.T, l *leader) {
		l.set(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.write(keyed("a"), keyed("b"))
		holder := l.receive(oneJob, "0/1")[0]
		for _, key := range []string{"a", "a", "b"} {
			l.writeUrgent(1, key)
		}
		l.receive(oneJob, "4/1")
		l.receive(all, "")
		l.ack(dispatch.Done, holder, machine.Accepted)
		l.receive(all, "2/1")
	})
}

func TestAnUrgentJobIsReadySinceItsAppend(t *testing.T) {
	withLeader(t, func(t *testing.T, l *leader) {
		l.receive(all, "")
		l.schedule(time.Hour, 1)
		l.writeUrgent(9, "")
		advance(time.Minute)
		l.writeUrgent(1, "")
		lag, err := l.topics.Consumers.Lag(l.state(mail), time.Now())
		require.NoError(t, err)
		require.Equal(t, catalog.Lag{Records: 3, Age: time.Minute}, lag)
		require.Equal(t, jobs.Counts{jobs.Scheduled: 1, jobs.Ready: 2}, l.d.Counts(l.state(mail), lag))
		l.list("1:ready 2:ready", jobs.Ready)
		j, err := l.d.Job(l.ctx, mail, 1)
		require.NoError(t, err)
		require.Equal(t, jobs.Job{Offset: 1, State: jobs.Ready}, j.Job)
		require.EqualValues(t, 9, j.Priority)
	})
}
