package replica_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// withQueue runs a test with keptQueue on a topic without keep_unfinished.
func withQueue(t *testing.T, cluster replica.Retain, own record.TopicConfig, test func(*testing.T, keepCluster)) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := keepCluster{bootPacked(t, 1, func(cfg *replica.Config) { cfg.Retain = cluster })}
		require.NoError(t, c.leader().r.CreateTopic(t.Context(), "mail", own, 0))
		c.ensure(keptQueue, dispatch.Caller{})
		test(t, c)
	})
}

func (c keepCluster) ensure(name record.Consumer, by dispatch.Caller) {
	_, err := c.queues().Change(c.t.Context(), by, name, dispatch.Change{Op: entry.Ensure})
	require.NoError(c.t, err)
}

func (c keepCluster) restart() {
	n := c.leader()
	require.NoError(c.t, n.stop())
	n.start()
}

func (c keepCluster) count(name record.Consumer) (unfinished, lost uint64) {
	view, err := c.leader().r.Topics().Consumers.Find(name)
	require.NoError(c.t, err)
	lag, err := c.leader().r.Topics().Consumers.Lag(view.Consumer, time.Now())
	require.NoError(c.t, err)
	return lag.Records, view.Consumer.Skipped + lag.Gone
}

func TestTheClustersAgeDeletesOnlyFinishedJobs(t *testing.T) {
	withQueue(t, replica.Retain{Age: 5 * time.Second}, record.TopicConfig{}, func(t *testing.T, c keepCluster) {
		c.add(1, 10, time.Hour)
		c.add(4, 10, 0)
		c.work(2, dispatch.Done)
		c.restart()
		c.pass(20)
		require.Equal(t, 3, c.lowestOffset("mail"))
		c.requireJobs(0, 0, 3, 4)

		require.NoError(t, c.leader().r.UpdateTopic(t.Context(), "mail", record.TopicConfig{RetainSize: 1 << 20}, record.SetsRetainSize))
		c.pass(3)
		c.requireJobs(0, 0, 3, 4) // they are within that size
		require.NoError(t, c.leader().r.UpdateTopic(t.Context(), "mail", record.TopicConfig{}, record.SetsRetainSize))

		_, err := c.queues().Change(t.Context(), dispatch.Caller{}, keptQueue, dispatch.Change{Op: entry.Remove})
		require.NoError(t, err)
		c.pass(5)
		require.Equal(t, 5, c.lowestOffset("mail"))
		require.Zero(t, c.topic().Pins)
	})
}

func TestATopicsOwnAgeSparesOnlyDeadJobs(t *testing.T) {
	withQueue(t, replica.Retain{}, record.TopicConfig{RetainAge: 5 * time.Second}, func(t *testing.T, c keepCluster) {
		c.add(1, 10, time.Hour)
		c.add(3, 10, 0)
		c.work(1, dispatch.GiveUp)
		c.pass(20)
		require.Equal(t, 4, c.lowestOffset("mail"))
		unfinished, lost := c.count(keptQueue)
		require.Equal(t, []uint64{0, 3}, []uint64{unfinished, lost})

		c.restart()
		c.pass(3)
		_, err := c.queues().Redrive(t.Context(), keptQueue, []record.Offset{1})
		require.NoError(t, err)
		c.pass(10)
		done, _ := c.work(9, dispatch.Done)
		require.Equal(t, []record.Offset{1}, done)
		c.pass(3)
		require.False(t, new(c.topic()).SparesJobs())
	})
}

func TestATopicsOwnSizeDeletesPinnedJobs(t *testing.T) {
	withQueue(t, replica.Retain{}, record.TopicConfig{RetainAge: 5 * time.Second, RetainSize: 10_000}, func(t *testing.T, c keepCluster) {
		c.add(1, 10, 0)
		c.work(1, dispatch.GiveUp)
		c.pass(10)
		require.True(t, new(c.topic()).HasPins())
		c.add(4, 4000, 0)
		c.pass(3)
		c.requireJobs(2, 3, 4)
	})
}

func TestANeighbourDeletesNoJobAndKeepsHalfOfTheSize(t *testing.T) {
	withQueue(t, replica.Retain{Bytes: 1 << 20}, record.TopicConfig{}, func(t *testing.T, c keepCluster) {
		s := sized(c.cluster)
		s.fill("mail", 300)
		s.fill("clicks", 1500)
		require.InDelta(t, 724, s.kept("clicks"), 80)
		s.fill("mail", 600)
		require.InDelta(t, 512, s.kept("clicks"), 80)
		require.False(t, c.topic().IsFull)

		s.fill("mail", 200)
		require.InDelta(t, 512, s.kept("clicks"), 80)
		require.Equal(t, &replica.TopicError{Topic: "mail", Verdict: machine.TopicFull}, c.tryAdd(1, 0))
		unfinished, lost := c.count(keptQueue)
		require.Equal(t, []uint64{1100, 0}, []uint64{unfinished, lost})

		_, err := c.queues().Purge(t.Context(), keptQueue, new(record.Offset(1000)))
		require.NoError(t, err)
		c.pass(12)
		require.Less(t, s.kept("mail"), 700, "finished jobs go")
		require.NoError(t, c.tryAdd(1, 0))
	})
}

func TestJobsPastTheirAgeStopTheirTopicBeforeTheDiskIsFull(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		f := bootFull(t, 1, replica.Format)
		c, s := keepCluster{f.cluster}, sized(f.cluster)
		f.leader().r.Retain(replica.Retain{Age: 2 * time.Second})
		s.create("mail", record.TopicConfig{})
		c.ensure(keptQueue, dispatch.Caller{})
		s.fill("mail", 300)
		c.pass(10)
		require.False(t, c.topic().IsFull)
		for range 3 {
			f.setFree(f.leader(), fullReserve+fullReserve/4)
			c.pass(2)
		}
		require.Equal(t, &replica.TopicError{Topic: "mail", Verdict: machine.TopicFull}, c.tryAdd(1, 0))
		require.Nil(t, f.put(10, "invoices"))
	})
}

func TestALowDiskNamesAWholeTopic(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		f := bootFull(t, 1, replica.Format)
		s := sized(f.cluster)
		s.create("wide", record.TopicConfig{Partitions: 20})
		s.fillEach(partitionsOf("wide", 20), 30)
		s.fill("narrow", 400)
		require.Equal(t, "wide", f.refusalWithFree(fullReserve/2, f.leader()).Holder)
	})
}

func TestAPinnedJobKeepsItsKey(t *testing.T) {
	for _, partitions := range []uint32{0, 2} {
		t.Run(fmt.Sprint(partitions), func(t *testing.T) {
			own := record.TopicConfig{RetainAge: time.Second, RetainSize: 1 << 20, KeepUnfinished: true, Keys: record.KeysHistory, Partitions: partitions}
			withQueue(t, replica.Retain{}, own, func(t *testing.T, c keepCluster) {
				add := func() error {
					p := record.Part{Topic: "mail", Count: 1, Records: record.AppendToBatch(nil, protowire.AppendString(protowire.AppendTag(nil, 5, protowire.BytesType), "a")), NamesPartition: partitions > 0}
					p.If = &record.KeyCondition{Expect: record.ExpectAbsent, IsWhole: true}
					p.Schedule(record.DueAt(time.Now().Add(time.Hour)))
					pending, err := c.leader().r.Submit(replica.Batch{Count: 1, Parts: []record.Part{p}, Timestamp: time.Now().UnixNano()})
					require.NoError(t, err)
					res, err := pending.Wait(t.Context())
					require.NoError(t, err)
					return res.Parts[0].Err
				}
				require.NoError(t, add())
				c.pass(4)
				require.Equal(t, 1, c.lowestOffset("mail"))
				require.ErrorAs(t, add(), new(apierr.KeyConflict))
				sized(c.cluster).pack()
				require.ErrorAs(t, add(), new(apierr.KeyConflict))
				require.EqualValues(t, 1, c.leader().r.Topics().Consumers.QueuesOf("mail")[0].Jobs.Summary().Counts[jobs.Scheduled])

				_, err := c.queues().Cancel(t.Context(), keptQueue, []record.Offset{0})
				require.NoError(t, err)
				require.NoError(t, add())
			})
		})
	}
}
