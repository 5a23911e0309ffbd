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

// Q13
func TestAKeysJobsKeepTheirOrderThroughAGrowth(t *testing.T) {
	withSharedKeys(t, 1, func(t *testing.T, l wholeLeader) {
		l.addTo(0, 0)
		running, _, err := l.d.ReceiveAny(l.ctx, alice, mail, all)
		require.NoError(t, err)
		require.Len(t, running, 1)
		require.Equal(t, machine.Accepted, l.growTo(3))
		l.addTo(2, 0, 1)
		l.take(all, "")
		l.report(dispatch.Done, running[0].Receipt.Token())
		l.runInTurn("0/1", "2/0", "0/2", "1/0")
	})
}

// Q7
func TestAGrowthDoesNotMultiplyARate(t *testing.T) {
	withWholeQueue(t, 1, func(t *testing.T, l wholeLeader) {
		l.setAll(record.SetsRateLimit|record.SetsLease, record.QueueConfig{RateLimit: 1, Lease: record.MaxLease})
		require.Equal(t, machine.Accepted, l.growTo(3))
		l.addTo(0, 0, 1, 1, 2, 2)
		l.take(all, "0/0", "")
		l.takeFrom(2, all, "")
		began := time.Now()
		for _, want := range []string{"1/0", "2/0", "0/1", "1/1", "2/1"} {
			require.Equal(t, want, <-l.poll(mail))
		}
		require.InDelta(t, 5, time.Since(began).Seconds(), 0.1)
		l.requireRefused(machine.OnePartitionOnly, l.change(mailIn(1), dispatch.Change{Op: entry.Configure, Fields: record.SetsRateLimit}))
	})
}

// Q8
func TestAGrowthDoesNotMultiplyTicks(t *testing.T) {
	withWholeQueue(t, 1, func(t *testing.T, l wholeLeader) {
		l.setAll(record.SetsCron, record.QueueConfig{Cron: "* * * * *"})
		require.Equal(t, machine.Accepted, l.growTo(3))
		for _, want := range []string{"0/0", "0/1"} {
			advance(time.Minute)
			_, err := l.d.Tick(l.ctx)
			require.NoError(t, err)
			l.report(dispatch.Done, l.take(all, want, "")...)
		}
	})
}
