package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// withoutQueue runs a test in a cluster that has no topic yet.
func withoutQueue(t *testing.T, cluster replica.Retain, test func(*testing.T, keepCluster)) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		test(t, keepCluster{bootPacked(t, 1, func(cfg *replica.Config) { cfg.Retain = cluster })})
	})
}

func TestScheduledJobsOutliveTheClustersAgeUntilTheirFirstQueue(t *testing.T) {
	withoutQueue(t, replica.Retain{Age: 5 * time.Second}, func(t *testing.T, c keepCluster) {
		sized(c.cluster).create("mail", record.TopicConfig{})
		c.add(2, 10, 0)
		c.add(1, 10, time.Second)
		c.add(1, 10, time.Hour)
		c.restart()
		c.pass(20)
		require.Equal(t, 2, c.lowestOffset("mail"), "only the records before the first job go")
		c.ensure(keptQueue, dispatch.Caller{})
		done, _ := c.work(9, dispatch.Done)
		require.Equal(t, []record.Offset{2}, done)
		c.pass(10)
		c.requireJobs(0, 3)

		_, err := c.queues().Change(t.Context(), dispatch.Caller{}, keptQueue, dispatch.Change{Op: entry.Remove})
		require.NoError(t, err)
		c.add(1, 10, time.Second)
		c.pass(20)
		require.Equal(t, 5, c.lowestOffset("mail"), "no first queue is to come")
	})
}

func TestScheduledJobsWithoutAQueueOutliveANeighbourAndFillTheirTopic(t *testing.T) {
	withoutQueue(t, replica.Retain{Bytes: 1 << 20}, func(t *testing.T, c keepCluster) {
		s := sized(c.cluster)
		s.create("mail", record.TopicConfig{})
		c.add(1, 10, time.Hour)
		s.fill("mail", 800)
		s.fill("clicks", 1500)
		require.InDelta(t, 512, s.kept("clicks"), 80)
		require.Zero(t, c.lowestOffset("mail"))

		s.fill("mail", 300)
		c.pass(2)
		require.Equal(t, &replica.TopicError{Topic: "mail", Verdict: machine.TopicFull}, c.tryAdd(1, 0))
		require.NoError(t, c.leader().r.TrimTopic(t.Context(), "mail", 0, 1))
		c.pass(12)
		require.NoError(t, c.tryAdd(1, 0))
		require.Greater(t, c.lowestOffset("mail"), 1, "the other records are no jobs")
	})
}

func TestAnAgeThatAKafkaTopicHasInheritedSparesItsJobs(t *testing.T) {
	const age = 5 * time.Second
	withoutQueue(t, replica.Retain{Age: age}, func(t *testing.T, c keepCluster) {
		r := c.leader().r
		edits := []kafkaconf.Edit{{Name: "retention.bytes", Value: "1000000"}}
		topic, err := kafkaconf.Topic{}.Alter(edits)
		require.NoError(t, err)
		topic = topic.Under(kafkaconf.Cluster{Age: age}, kafkaconf.Topic{}, edits)
		require.NoError(t, r.ChangeKafkaTopic(t.Context(), entry.TopicChange{Op: entry.Create, Name: "mail", Config: topic.Config, KafkaSettings: topic.Pairs}))
		c.ensure(keptQueue, dispatch.Caller{})
		c.add(1, 10, time.Hour)
		c.add(3, 10, 0)
		c.work(1, dispatch.Done)
		require.NoError(t, r.UpdateTopic(t.Context(), "mail", record.TopicConfig{RetainSize: 1 << 30}, record.SetsRetainSize))
		c.restart()
		c.pass(20)
		require.Equal(t, 2, c.lowestOffset("mail"))
		c.requireJobs(0, 0, 2, 3)

		require.NoError(t, c.leader().r.UpdateTopic(t.Context(), "mail", record.TopicConfig{RetainAge: 2 * age}, record.SetsRetainAge))
		c.pass(5)
		c.requireJobs(2, 0) // this age is its owner's order
	})
}

func TestARewindToTheReadersStartKeepsPinnedJobs(t *testing.T) {
	withQueue(t, replica.Retain{Age: 5 * time.Second}, record.TopicConfig{}, func(t *testing.T, c keepCluster) {
		rewind := func(to record.Offset) {
			_, err := c.queues().Change(t.Context(), dispatch.Caller{}, keptQueue, dispatch.Change{Op: entry.Rewind, Offset: &to})
			require.NoError(t, err)
		}
		c.add(1, 10, time.Hour)
		c.add(3, 10, 0)
		c.work(1, dispatch.Done)
		c.pass(10)
		require.Equal(t, 2, c.lowestOffset("mail"))
		rewind(2)
		c.requireJobs(0, 0, 2, 3)
		rewind(3)
		c.requireJobs(0, 3)
	})
}
