package replica_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// packsOnRequest keeps records in the log until a test packs them.
func packsOnRequest(c *replica.Config) {
	c.SegmentBytes = 2 << 20
	c.FlushAge = time.Hour
}

// I35: a topic gets an age that a younger topic already has. Its records lie below that topic's floor, and must still
// reach the age.
func TestATopicThatGetsAnAgeKeepsItsYoungRecords(t *testing.T) {
	t.Parallel()
	const age, size = time.Minute, 1 << 30
	aged, followsCluster := record.TopicConfig{RetainAge: age}, record.TopicConfig{}
	for name, change := range map[string]struct {
		from, to record.TopicConfig
		cluster  time.Duration
	}{
		"longer age":          {from: record.TopicConfig{RetainAge: age / 2}, to: aged},
		"shorter age":         {from: record.TopicConfig{RetainAge: 2 * age}, to: aged},
		"first age":           {from: followsCluster, to: aged},
		"age 0":               {from: record.TopicConfig{RetainAge: age / 2}, to: followsCluster, cluster: age},
		"size 0":              {from: record.TopicConfig{RetainSize: size}, to: followsCluster, cluster: age},
		"keep_unfinished off": {from: record.TopicConfig{RetainAge: age, RetainSize: size, KeepUnfinished: true}, to: aged},
	} {
		for _, packed := range []string{"never", "before", "after"} {
			t.Run(fmt.Sprint(name, "/packed ", packed), func(t *testing.T) {
				withSizes(t, 1, packsOnRequest, func(t *testing.T, c sizedCluster) {
					r := c.leader().r
					c.create("earlier", record.TopicConfig{RetainSize: size})
					c.fillAt(time.Now().Add(-time.Hour), "earlier", 10)
					c.pack()
					c.create("orders", change.from)
					c.fill("orders", 100)
					c.create("clicks", change.to)
					c.fill("clicks", 10)
					r.Retain(replica.Retain{Age: change.cluster})
					if packed == "before" {
						c.pack()
					}
					require.Equal(t, 100, c.kept("orders"))

					require.NoError(t, r.UpdateTopic(t.Context(), "orders", change.to, change.from.NonZero()|change.to.NonZero()))
					if packed == "after" {
						c.pack()
					}
					time.Sleep(age - 10*time.Second)
					require.Equal(t, 110, c.kept("orders", "clicks"), "young records are deleted")
					time.Sleep(10 * time.Second)
					require.Zero(t, c.kept("orders", "clicks"))
					require.Equal(t, 10, c.kept("earlier"))
				})
			})
		}
	}
}

// The leader remembers which records seemed old while its clock was ahead, although it deleted none of them.
func TestACorrectedClockDiscardsTheSearchesOfRetention(t *testing.T) {
	t.Parallel()
	var skew atomic.Int64
	withSizes(t, 1, func(c *replica.Config) {
		packsOnRequest(c)
		c.TrustClock = true
		c.Clock = func() time.Time { return time.Now().Add(time.Duration(skew.Load())) }
	}, func(t *testing.T, c sizedCluster) {
		aged := record.TopicConfig{RetainAge: time.Hour}
		c.fill("orders", 100)
		skew.Store(int64(2 * time.Hour))
		c.create("clicks", aged)
		c.fillAt(time.Now().Add(2*time.Hour), "clicks", 10)
		require.Equal(t, 110, c.kept("orders", "clicks"))

		skew.Store(0)
		require.NoError(t, c.leader().r.UpdateTopic(t.Context(), "orders", aged, record.SetsRetainAge))
		require.Equal(t, 110, c.kept("orders", "clicks"))
	})
}

// Flushes and merges round times up, while the leader keeps a result that it has yet to propose.
func TestRetentionKeepsItsAgeWhileRunsMerge(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	const age = 10 * time.Minute
	withSizes(t, 1, nil, func(t *testing.T, c sizedCluster) {
		c.fill("forever", 10)
		c.create("orders", record.TopicConfig{RetainAge: age})
		var appended []time.Time // of each batch
		for range 400 {
			appended = append(appended, time.Now())
			c.fill("orders", 10)
			if len(appended)%4 == 0 {
				c.pack()
			}
			deleted := len(appended) - c.kept("orders")/10
			require.Less(t, time.Since(appended[deleted]), age+age*3/100)
			if deleted > 0 {
				require.GreaterOrEqual(t, time.Since(appended[deleted-1]), age)
			}
		}
		require.Less(t, len(c.leader().r.Topics().View().Runs), 40, "no runs have merged")
	})
}

func TestTheSecondCheckRefusesExactlyTheYoungRecords(t *testing.T) {
	t.Parallel()
	withSizes(t, 1, packsOnRequest, func(t *testing.T, c sizedCluster) {
		topics, now := c.leader().r.Topics(), time.Now()
		c.fillAt(now.Add(-2*time.Hour), "orders", 10)
		c.fillAt(now.Add(-time.Hour), "orders", 10)
		c.fillAt(now.Add(-time.Hour+time.Second), "orders", 10)
		c.fillAt(now.Add(time.Hour), "orders", 10)
		check := func() {
			for offset := range record.Offset(40) {
				for _, err := range []error{
					retention.CheckFloor(topics, entry.Floor{Age: time.Hour, Position: record.Position(offset + 1)}, now),
					retention.CheckRecord(topics, c.topic("orders"), offset, time.Hour, now),
				} {
					if offset < 20 {
						require.NoError(t, err, "offset %d", offset)
					} else {
						require.ErrorAs(t, err, new(*retention.TooYoungError), "offset %d", offset)
					}
				}
			}
			require.Error(t, retention.CheckFloor(topics, entry.Floor{Age: time.Hour, Position: 41}, now), "an unknown time is not old")
		}
		check()
		c.pack()
		check()
	})
}
