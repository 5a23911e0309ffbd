package replica_test

import (
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// The tests of I36 raise a setting just before it would delete something. That entry is slow, so the leader plans the
// deletion while the change is in flight.
const (
	oldAge    = 20 * time.Second
	raisedAge = time.Minute
	slowStore = 6 * time.Second
)

// slowCluster is a single node that can delay an entry.
type slowCluster struct {
	sizedCluster
	delay *atomic.Int64
}

func withSlowEntries(t *testing.T, limits replica.Retain, f func(*testing.T, slowCluster)) {
	testutil.Bubble(t, func(t *testing.T) {
		c := slowCluster{delay: new(atomic.Int64)}
		c.sizedCluster = sized(newCluster(t, func(cfg *replica.Config) {
			packsOnRequest(cfg)
			cfg.FirstFormat = replica.Format
			cfg.Retain = limits
		}))
		c.onOpen = func(_ string, r *replica.Replica) {
			r.BeforeStoring(func() { time.Sleep(time.Duration(c.delay.Swap(0))) })
		}
		c.boot(1)
		f(t, c)
	})
}

func (c slowCluster) delayNextEntry() { c.delay.Store(int64(slowStore)) }

// killJobs gives keptQueue ten dead jobs of about 1 KiB each.
func (c slowCluster) killJobs() {
	queue := keepCluster{c.cluster}
	queue.add(10, 1000, 0)
	queue.work(10, dispatch.GiveUp)
}

func (c slowCluster) deadJobs() int {
	return int(c.leader().r.Topics().Consumers.QueuesOf(keptQueue.Topic)[0].Jobs.Summary().Counts[jobs.Dead])
}

func TestADeadAgeInFlightKeepsDeadJobs(t *testing.T) {
	t.Parallel()
	withSlowEntries(t, replica.Retain{}, func(t *testing.T, c slowCluster) {
		c.create("mail", record.TopicConfig{})
		c.ensureQueue("mail", "send", oldAge)
		c.killJobs()
		time.Sleep(oldAge - time.Second)
		c.delayNextEntry()
		c.ensureQueue("mail", "send", raisedAge)
		time.Sleep(oldAge)
		require.Equal(t, 10, c.deadJobs())
		time.Sleep(raisedAge)
		require.Zero(t, c.deadJobs())
	})
}

func TestADeadAgeInFlightKeepsLetters(t *testing.T) {
	t.Parallel()
	for _, queue := range []string{"send", "new"} {
		t.Run(queue, func(t *testing.T) {
			withSlowEntries(t, replica.Retain{Age: time.Second}, func(t *testing.T, c slowCluster) {
				c.create("mail", record.TopicConfig{RetainAge: time.Hour})
				c.ensureQueue("mail", "send", oldAge)
				c.killJobs()
				time.Sleep(oldAge - time.Second)
				c.delayNextEntry()
				c.ensureQueue("mail", queue, raisedAge)
				require.Equal(t, 10, c.kept("mail.dead"))
				time.Sleep(raisedAge)
				require.Zero(t, c.kept("mail.dead"))
			})
		})
	}
}

func TestATombstoneAgeInFlightKeepsTombstones(t *testing.T) {
	t.Parallel()
	withSlowEntries(t, replica.Retain{}, func(t *testing.T, c slowCluster) {
		c.create("users", record.TopicConfig{Keys: record.KeysNewest, TombstoneAge: oldAge})
		_, err := c.appendGroup(keyedPart("users", "ann", "1", nil), keyedPart("users", "ann", "", nil), keyedPart("users", "bob", "1", nil))
		require.NoError(t, err)
		c.compactNow("users")
		r := c.leader().r
		agingSince := time.Unix(0, r.Topics().KeysOf(c.topic("users").ID).AgingSince)
		time.Sleep(time.Until(agingSince.Add(oldAge - time.Second)))
		c.delayNextEntry()
		require.NoError(t, r.UpdateTopic(t.Context(), "users", record.TopicConfig{TombstoneAge: raisedAge}, record.SetsTombstoneAge))
		time.Sleep(oldAge)
		require.Equal(t, []record.Offset{1, 2}, c.leader().storedOffsets("users"))
		time.Sleep(raisedAge)
		require.Equal(t, []record.Offset{2}, c.leader().storedOffsets("users"))
	})
}

func TestAReloadEndsThePlansOfTheOldLimits(t *testing.T) {
	t.Parallel()
	for name, limits := range map[string]replica.Retain{"age": {Age: time.Second}, "size": {Bytes: 20 << 10}} {
		t.Run(name, func(t *testing.T) {
			withSlowEntries(t, limits, func(t *testing.T, c slowCluster) {
				r := c.leader().r
				c.create("other", record.TopicConfig{})
				time.Sleep(oldAge)
				c.fill("orders", 100)
				c.delayNextEntry() // the plan waits for this change, and the reload comes meanwhile
				time.AfterFunc(slowStore/2, func() { r.Retain(replica.Retain{}) })
				require.NoError(t, r.UpdateTopic(t.Context(), "other", record.TopicConfig{RetainAge: time.Hour}, record.SetsRetainAge))
				require.Equal(t, 100, c.kept("orders"))
				r.Retain(limits)
				require.LessOrEqual(t, c.kept("orders"), 20)
			})
		})
	}
}

func TestAReloadWaitsForADeletionInFlight(t *testing.T) {
	t.Parallel()
	withSlowEntries(t, replica.Retain{Age: time.Second}, func(t *testing.T, c slowCluster) {
		c.create("orders", record.TopicConfig{})
		time.Sleep(oldAge)
		c.fill("orders", 100)
		c.delayNextEntry()
		time.Sleep(slowStore / 2)
		c.leader().r.Retain(replica.Retain{})
		floor := c.topic("orders").Floor
		time.Sleep(oldAge)
		require.Equal(t, floor, c.topic("orders").Floor)
	})
}

func TestCompactionWaitsForTheVotersAgreement(t *testing.T) {
	t.Parallel()
	// The dispute begins at the nth question, so it meets each step of the pass.
	for n, hasWaited := int64(0), true; hasWaited; n++ {
		var agreeing atomic.Int64
		agreeing.Store(math.MaxInt64)
		newest := record.TopicConfig{Keys: record.KeysNewest}
		withSizes(t, 1, func(cfg *replica.Config) {
			packsOnRequest(cfg)
			cfg.OutdatedTopics = func() map[string]record.TopicConfig {
				if agreeing.Add(-1) >= 0 {
					return nil
				}
				return map[string]record.TopicConfig{"users": newest}
			}
		}, func(t *testing.T, c sizedCluster) {
			c.create("users", newest)
			_, err := c.appendGroup(keyedPart("users", "ann", "1", nil), keyedPart("users", "ann", "2", nil))
			require.NoError(t, err)
			r := c.leader().r
			agreeing.Store(n)
			purge, err := r.Erase(t.Context(), "users", manifest.Erase{})
			require.NoError(t, err)
			time.Sleep(oldAge)
			hasWaited = len(c.leader().storedOffsets("users")) == 2
			if !hasWaited {
				require.GreaterOrEqual(t, n, int64(3), "the plan, the task and the proposal each ask")
				return
			}
			reasons, err := r.Unpurged(t.Context(), purge)
			require.NoError(t, err)
			require.Contains(t, reasons[nodeID(1)], "give all nodes the same topic blocks")

			agreeing.Store(math.MaxInt64)
			time.Sleep(oldAge)
			require.Equal(t, []record.Offset{1}, c.leader().storedOffsets("users"))
			require.GreaterOrEqual(t, r.Topics().View().Purged, purge)
		})
		require.False(t, t.Failed())
	}
}
