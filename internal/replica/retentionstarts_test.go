package replica_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// A reported start stays readable for the first of these times, and has ended after the second.
const (
	startLifetime = 5 * time.Minute
	startEnded    = startLifetime + 35*time.Second
)

// reportStart returns the offset that ListOffsets would give as the earliest.
func (c *cluster) reportStart(topic string) int {
	r := c.leader().r
	t, err := r.Topics().Find(topic)
	require.NoError(c.t, err)
	start, err := r.ReportStart(t.ID)
	require.NoError(c.t, err)
	offset, err := r.Topics().Records.OffsetFrom(t, start)
	require.NoError(c.t, err)
	return int(offset)
}

func (c *cluster) lowestOffset(topic string) int {
	topics := c.leader().r.Topics()
	t, err := topics.Find(topic)
	require.NoError(c.t, err)
	offset, err := topics.Records.Lowest(t)
	require.NoError(c.t, err)
	return int(offset)
}

type retentionLimit struct {
	cluster replica.Retain
	topic   record.TopicConfig
}

// eachLimit lets each of two topics keep about 100 records, if it gets 10 in each 10 seconds.
var eachLimit = map[string]retentionLimit{
	"the topic's size":   {topic: record.TopicConfig{RetainSize: 100 << 10}},
	"the topic's age":    {topic: record.TopicConfig{RetainAge: 100 * time.Second}},
	"the cluster's size": {cluster: replica.Retain{Bytes: 220 << 10}},
	"the cluster's age":  {cluster: replica.Retain{Age: 100 * time.Second}},
}

// underEachLimit runs a test with the topics "read" and "other".
func underEachLimit(t *testing.T, test func(t *testing.T, c sizedCluster)) {
	for name, limit := range eachLimit {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withSizes(t, 1, func(c *replica.Config) { c.Retain = limit.cluster }, func(t *testing.T, c sizedCluster) {
				c.create("read", limit.topic)
				c.create("other", limit.topic)
				c.trickle(2*time.Minute, func() {})
				test(t, c)
			})
		})
	}
}

// trickle writes to the topics of underEachLimit, and calls each after every batch.
func (c sizedCluster) trickle(duration time.Duration, each func()) {
	for range duration / (10 * time.Second) {
		c.fill("read", 10)
		c.fill("other", 10)
		time.Sleep(10 * time.Second)
		each()
	}
}

func TestAReportedStartStaysReadableForFiveMinutes(t *testing.T) {
	underEachLimit(t, func(t *testing.T, c sizedCluster) {
		start := c.reportStart("read")
		require.Positive(t, start)
		c.trickle(startLifetime, func() { require.Equal(t, start, c.lowestOffset("read")) })
		require.InDelta(t, 100, c.kept("other"), 30, "no other topic waits or pays")
		c.trickle(time.Minute, func() {})
		require.InDelta(t, 100, c.kept("read"), 30)
	})
}

func TestAMonitorOfTheStartDoesNotStopRetention(t *testing.T) {
	suite.Join(t, "heavy")
	underEachLimit(t, func(t *testing.T, c sizedCluster) {
		var starts []int // one in each 10 seconds
		c.trickle(12*time.Minute, func() {
			starts = append(starts, c.reportStart("read"))
			require.InDelta(t, 100, int(c.topic("read").Next)-starts[len(starts)-1], chunkRecords, "the start is where the limit puts it")
			require.LessOrEqual(t, c.lowestOffset("read"), starts[max(len(starts)-31, 0)], "each report has its five minutes")
			require.GreaterOrEqual(t, c.lowestOffset("read"), starts[max(len(starts)-36, 0)])
		})
		require.IsNonDecreasing(t, starts)
	})
}

func TestAnIdleTopicIsCutWhenItsReportEnds(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, func(c *replica.Config) { c.Heartbeat = time.Second }, func(t *testing.T, c sizedCluster) {
		c.create("sized", record.TopicConfig{RetainSize: 100 << 10})
		c.create("aged", record.TopicConfig{RetainAge: 24 * time.Hour}) // its floor moves only every ten minutes
		c.reportStart("sized")
		c.reportStart("aged")
		c.fillAt(time.Now().Add(-25*time.Hour), "aged", 50)
		c.fill("sized", 200)
		require.Equal(t, 250, c.kept("sized", "aged"))
		before := c.leader().r.Log().Last()
		time.Sleep(startLifetime - 10*time.Second)
		require.Less(t, c.leader().r.Log().Last(), before+10, "waiting costs no entries")
		time.Sleep(startEnded - startLifetime + 10*time.Second)
		require.Equal(t, 100, c.kept("sized"))
		require.Zero(t, c.kept("aged"))
	})
}

func TestARaisedLimitKeepsTheRecordsThatWaited(t *testing.T) {
	underEachLimit(t, func(t *testing.T, c sizedCluster) {
		start := c.reportStart("read")
		c.trickle(time.Minute, func() {})
		require.Greater(t, c.reportStart("read"), start)
		r := c.leader().r
		r.Retain(replica.Retain{})
		require.NoError(t, r.UpdateTopic(t.Context(), "read", record.TopicConfig{}, record.SetsRetainAge|record.SetsRetainSize))
		require.Equal(t, start, c.reportStart("read"), "a new reader skips nothing, even before the next round")
		time.Sleep(2 * time.Second)
		require.Equal(t, start, c.reportStart("read"))
		time.Sleep(startEnded)
		require.Equal(t, start, c.lowestOffset("read"))
	})
}

func TestAReaderSkipsNothingThatAReloadedBlockKeeps(t *testing.T) {
	t.Parallel()
	sized := record.TopicConfig{RetainSize: 100 << 10}
	var isReloaded atomic.Bool
	outdated := func() map[string]record.TopicConfig {
		if !isReloaded.Load() {
			return nil
		}
		return map[string]record.TopicConfig{"read": sized}
	}
	withSizes(t, 1, func(c *replica.Config) { c.OutdatedTopics = outdated }, func(t *testing.T, c sizedCluster) {
		c.create("read", sized)
		start := c.reportStart("read")
		c.fill("read", 200)
		time.Sleep(10 * time.Second)
		require.Greater(t, c.reportStart("read"), start)
		isReloaded.Store(true)
		require.Equal(t, start, c.reportStart("read"))
	})
}

func TestATrimDoesNotWaitForAReportedStart(t *testing.T) {
	underEachLimit(t, func(t *testing.T, c sizedCluster) {
		c.reportStart("read")
		c.trickle(time.Minute, func() {})
		end := c.topic("read").Next
		require.NoError(t, c.leader().r.TrimTopic(t.Context(), "read", 0, end-5))
		require.EqualValues(t, end-5, c.lowestOffset("read"))
		require.EqualValues(t, end-5, c.reportStart("read"))
	})
}

func TestFinishedJobsWaitForAReportedStart(t *testing.T) {
	t.Parallel()
	for name, limits := range map[string]replica.Retain{"age": {Age: 20 * time.Second, Bytes: 1 << 30}, "size": {Bytes: 20 << 10}} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				c := bootKeeping(t, 1, limits.Age, limits.Bytes)
				c.reportStart("mail")
				for range 10 {
					c.add(5, 1000, 0)
					c.work(5, dispatch.Done)
					c.pass(5)
				}
				c.pass(30)
				require.False(t, c.topic().IsFull)
				require.Zero(t, c.lowestOffset("mail"))
				start := c.reportStart("mail")
				require.GreaterOrEqual(t, start, 30)
				time.Sleep(startEnded - 80*time.Second)
				require.Equal(t, start, c.lowestOffset("mail"))
			})
		})
	}
}

func TestANewLeaderKeepsTheStartOfATopicInWhichAKafkaClientHasAskedForOne(t *testing.T) {
	t.Parallel()
	withSizes(t, 3, func(c *replica.Config) { c.FirstFormat = replica.Format }, func(t *testing.T, c sizedCluster) {
		topics := []string{"asked", "other"}
		for _, topic := range topics {
			c.create(topic, record.TopicConfig{RetainSize: 100 << 10})
		}
		replaceLeader := func() {
			time.Sleep(2 * time.Second)
			old := c.leader()
			require.NoError(t, old.stop())
			c.fillEach(topics, 100)
			old.start()
			c.awaitEqual()
		}
		c.fillEach(topics, 100)
		replaceLeader()
		require.Equal(t, 200, c.kept(topics...), "a topic without such clients waits for none")

		c.reportStart("asked")
		replaceLeader()
		require.Equal(t, 200, c.kept("asked"))
		require.Equal(t, 100, c.kept("other"))
		time.Sleep(startEnded)
		require.Equal(t, 200, c.kept(topics...))
	})
}

func TestRecordsWaitOnlyWhileTheDisksHaveFreeSpace(t *testing.T) {
	t.Parallel()
	for name, press := range map[string]func(*diskCluster){
		"the leader nears its reserve": func(d *diskCluster) { d.setFree(d.leader(), diskReserve+diskReserve/2) },
		"a follower is low":            func(d *diskCluster) { d.setFree(d.followers()[0], diskReserve/2+diskSegment) },
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				d := bootDisks(t)
				defer d.close()
				c := sized(d.cluster)
				c.create("busy", record.TopicConfig{RetainSize: 50 << 10})
				c.create("quiet", record.TopicConfig{RetainSize: 50 << 10})
				c.reportStart("busy")
				c.reportStart("quiet")
				c.fill("quiet", 100)
				for range 60 { // more than a disk holds
					c.fill("busy", 100)
					time.Sleep(time.Second)
				}
				require.EqualValues(t, 6000, c.topic("busy").Next, "no produce was refused")
				require.Equal(t, 100, c.kept("quiet"), "the partition with most waiting records gives way")
				require.Greater(t, c.kept("busy"), 200)
				require.Less(t, c.kept("busy"), diskBytes/4>>10)

				for range 60 { // a low node frees space of its own, which the other programs then take too
					press(d)
					time.Sleep(50 * time.Millisecond)
				}
				require.Equal(t, 100, c.kept("busy", "quiet"))
			})
		})
	}
}
