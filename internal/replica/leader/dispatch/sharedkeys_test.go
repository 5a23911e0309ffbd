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

// withSharedKeys runs a test with the by_key queue mail in all partitions.
func withSharedKeys(t *testing.T, partitions uint32, test func(*testing.T, wholeLeader)) {
	withLeader(t, func(t *testing.T, plain *leader) {
		l := wholeLeader{plain}
		share := entry.Counts{Topics: 9999, Cursors: 9999, Queues: 9999}
		l.apply(entry.SetFormat(entry.NewestFormat, entry.Limits{Max: 9999, PerMinute: 9999, Cursors: 9999, Queues: 9999, Share: share, Jobs: limits.Jobs}))
		require.Equal(t, machine.Accepted, l.growTo(partitions))
		l.setAll(record.SetsByKey|record.SetsMaxAttempts|record.SetsMaxBackoff, record.QueueConfig{ByKey: true, MaxAttempts: 100, MaxBackoff: time.Second})
		test(t, l)
	})
}

// addKeyedJob appends a job. A due time of 0 makes it an ordinary one.
func (l wholeLeader) addKeyedJob(partition int, key string, due record.Millis) {
	p := record.Part{Topic: record.RowName("orders", partition), NamesPartition: true, Count: 1, Records: record.AppendToBatch(nil, keyed(key))}
	if due != 0 {
		p.Schedule(due)
	}
	require.Equal(l.t, machine.Accepted, l.appendPart(p))
}

// takeFrom is take for a receiver that names its partition.
func (l wholeLeader) takeFrom(partition int, ask dispatch.ReceiveRequest, want string) []string {
	l.t.Helper()
	got, _, err := l.d.Receive(l.ctx, alice, mailIn(partition), ask)
	require.NoError(l.t, err)
	places, receipts := placesOf(got)
	require.Equal(l.t, want, places)
	return receipts
}

// runInTurn requires that the jobs run one at a time, and that no other follows.
func (l wholeLeader) runInTurn(places ...string) {
	l.t.Helper()
	for _, place := range places {
		l.report(dispatch.Done, l.take(all, place, "")...)
	}
	l.take(all, "")
}

func (l wholeLeader) pausePartition(partition int, isPaused bool) {
	c := dispatch.Change{Op: entry.Ensure, Fields: record.SetsPaused, QueueConfig: record.QueueConfig{Paused: isPaused}}
	require.NoError(l.t, l.change(mailIn(partition), c))
}

// Q13
func TestAKeysJobsRunInTheLogsOrder(t *testing.T) {
	withSharedKeys(t, 3, func(_ *testing.T, l wholeLeader) {
		l.addTo(2, 0, 2, 1, 1, 0)
		receipts := l.take(all, "2/0", "")
		receipts = l.ackAndTake("0/0", receipts...)
		l.elect()
		l.take(all, "")
		l.report(dispatch.Done, receipts...)
		l.runInTurn("2/1", "1/0", "1/1", "0/1")
	})
}

func TestAKeyInAThousandPartitions(t *testing.T) {
	withSharedKeys(t, 1000, func(_ *testing.T, l wholeLeader) {
		l.addTo(999, 0, 500, 999)
		l.runInTurn("999/0", "0/0", "500/0", "999/1")
	})
}

func TestJobsOfOtherKeysShareAResponse(t *testing.T) {
	withSharedKeys(t, 2, func(_ *testing.T, l wholeLeader) {
		for i, key := range []string{"a", "b", "c", "d", "", ""} {
			l.addKeyedJob(i%2, key, 0)
		}
		l.take(all, "0/0 0/1 0/2", "1/0 1/1 1/2", "")
	})
}

func TestARetryKeepsItsKeyFromOtherPartitions(t *testing.T) {
	withSharedKeys(t, 2, func(t *testing.T, l wholeLeader) {
		l.addDue(0, record.DueAt(time.Now().Add(time.Second)))
		l.addTo(1)
		receipts := l.take(all, "1/0", "")
		_, _, err := l.d.AckAny(l.ctx, mail, dispatch.Ack{Action: dispatch.Retry, Receipts: receipts, Delay: 3 * time.Second})
		require.NoError(t, err)
		began := time.Now()
		require.Equal(t, "1/0", <-l.poll(mail), "the older job is due first")
		require.Equal(t, 3*time.Second, time.Since(began))
	})
}

func TestAnUrgentJobLetsNoOtherJobOvertake(t *testing.T) {
	withSharedKeys(t, 2, func(_ *testing.T, l wholeLeader) {
		l.addTo(1)
		receipts := l.take(all, "1/0")
		l.addTo(0, 1)
		l.addDue(0, record.Priority(1).Stored())
		l.take(all, "")
		l.report(dispatch.Done, receipts...)
		l.runInTurn("0/1", "0/0", "1/1")
	})
}

func TestAScheduledJobLetsNoOtherJobOvertake(t *testing.T) {
	withSharedKeys(t, 2, func(_ *testing.T, l wholeLeader) {
		l.addDue(0, record.DueAt(time.Now().Add(time.Second)))
		l.addTo(1, 1, 0)
		receipts := l.take(all, "1/0", "")
		advance(time.Second)
		l.take(all, "")
		l.report(dispatch.Done, receipts...)
		l.runInTurn("1/1", "0/1", "0/0")
	})
}

func TestAWaitingUrgentJobStarvesNoPartition(t *testing.T) {
	withSharedKeys(t, 2, func(_ *testing.T, l wholeLeader) {
		l.addTo(1)
		receipts := l.take(anyJob, "1/0")
		l.addDue(0, record.Priority(1).Stored())
		l.take(anyJob, "")
		l.report(dispatch.Retry, receipts...)
		for range 3 {
			l.addKeyedJob(0, "", 0)
		}
		l.take(anyJob, "0/1", "1/0")
	})
}

func TestManyWaitingJobsHideNoOther(t *testing.T) {
	withSharedKeys(t, 2, func(t *testing.T, l wholeLeader) {
		const keys = 1100
		l.setAll(record.SetsMaxOpen, record.QueueConfig{MaxOpen: 2000})
		for partition := range 2 {
			for i := range keys {
				l.addKeyedJob(partition, time.Duration(i).String(), 0)
			}
		}
		var receipts []string
		for range 4 {
			got, _, err := l.d.ReceiveAny(l.ctx, alice, mail, all)
			require.NoError(t, err)
			_, more := placesOf(got)
			receipts = append(receipts, more...)
		}
		require.Len(t, receipts, keys)
		l.ackAndTake("1/1099", receipts[keys-1])
	})
}

func TestJobsThatWaitForAnotherPartitionCountAsBlocked(t *testing.T) {
	withSharedKeys(t, 2, func(t *testing.T, l wholeLeader) {
		l.setAll(record.SetsMaxBlocked, record.QueueConfig{MaxBlocked: 1})
		l.addTo(0, 1, 1)
		receipts := l.take(all, "0/0")
		_, _, err := l.d.ReceiveAny(l.ctx, alice, mail, all)
		require.ErrorContains(t, err, "max_blocked")
		l.ackAndTake("1/1", l.ackAndTake("1/0", receipts...)...)
	})
}

func TestAReceiverOfOnePartitionWaitsOnlyForLeases(t *testing.T) {
	withSharedKeys(t, 2, func(t *testing.T, l wholeLeader) {
		l.addTo(0, 1, 1, 0, 1)
		receipts := l.takeFrom(1, all, "1/0")
		l.takeFrom(0, all, "")
		waiting := start(func() []string { return l.takeFrom(0, longWait, "0/0") })
		began := time.Now()
		l.report(dispatch.Done, receipts...)
		receipts = <-waiting
		require.Zero(t, time.Since(began))

		l.takeFrom(1, all, "")
		f := dispatch.Finish{Queue: mailIn(0), Receipts: receipts, Next: 9}
		l.d.Finish(l.ctx, alice.Principal, &f)
		require.NoError(t, f.Err)
		places, _ := placesOf(f.Deliveries)
		require.Equal(t, "0/1", places)

		l.takeFrom(1, all, "")
		advance(lease + time.Second)
		l.takeFrom(1, all, "1/1") // partition 0 has no receiver that would end its lease
	})
}

func TestAPausedPartitionKeepsOnlyItsLeases(t *testing.T) {
	withSharedKeys(t, 2, func(_ *testing.T, l wholeLeader) {
		l.addTo(0, 0, 1)
		receipts := l.take(anyJob, "0/0")
		l.pausePartition(0, true)
		l.take(all, "")
		l.report(dispatch.Done, receipts...)
		receipts = l.take(all, "1/0")
		l.addTo(1)
		l.pausePartition(0, false)
		l.take(all, "")
		l.report(dispatch.Done, receipts...)
		l.runInTurn("0/1", "1/1")
	})
}

func TestByKeyCoversEarlierLeasesInAllPartitions(t *testing.T) {
	withSharedKeys(t, 3, func(_ *testing.T, l wholeLeader) {
		l.setAll(record.SetsByKey, record.QueueConfig{})
		l.addTo(0, 1, 2)
		receipts := l.take(anyJob, "0/0", "1/0")
		l.setAll(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.report(dispatch.Retry, receipts[1])
		l.take(all, "")
		l.report(dispatch.Done, receipts[0])
		l.take(all, "1/0", "")
		l.setAll(record.SetsByKey, record.QueueConfig{})
		l.take(all, "2/0")
	})
}

func TestAnAckThatNamesItsPartitionLeasesNoBusyKey(t *testing.T) {
	withSharedKeys(t, 2, func(t *testing.T, l wholeLeader) {
		l.setAll(record.SetsByKey, record.QueueConfig{})
		l.addTo(0, 1, 0)
		receipts := l.take(anyJob, "0/0", "1/0")
		l.setAll(record.SetsByKey, record.QueueConfig{ByKey: true})
		l.take(all, "")
		f := dispatch.Finish{Queue: mailIn(0), Receipts: receipts[:1], Next: 1}
		l.d.Finish(l.ctx, alice.Principal, &f)
		require.NoError(t, f.Err)
		require.Empty(t, f.Deliveries)
		l.ackAndTake("0/1", receipts[1])
	})
}

func TestPinnedJobsKeepTheirOrder(t *testing.T) {
	withSharedKeys(t, 2, func(t *testing.T, l wholeLeader) {
		config := record.TopicConfig{KeepUnfinished: true, RetainSize: 999}
		l.apply(entry.ChangeTopic(entry.TopicChange{Op: entry.Update, Name: "orders", Config: config, Fields: record.SetsKeepUnfinished | record.SetsRetainSize}))
		l.apply(entry.ChangeKeep(entry.Keep{Op: entry.BeginFill, Topic: "orders", To: entry.Boundary{Offset: 2}}))
		l.addTo(1, 0, 0, 1, 0)
		l.apply(entry.ChangeKeep(entry.Keep{Op: entry.EndFill, Topic: "orders"}))
		topic, err := l.topics.Find("orders")
		require.NoError(t, err)
		require.EqualValues(t, 2, topic.Pins.To)
		l.runInTurn("1/0", "0/0", "0/1", "1/1", "0/2")
	})
}
