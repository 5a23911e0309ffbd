package replica_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// The tests of I37 give the first node a wrong clock, while the cluster has one of everything that ages.
const (
	guardedAge = 2 * time.Minute
	wrongBy    = 400 * 24 * time.Hour
)

type skewedCluster struct {
	sizedCluster
	mail keepCluster
	skew *atomic.Int64
}

func withSkew(t *testing.T, nodes int, f func(*testing.T, skewedCluster)) {
	skew := new(atomic.Int64)
	clockOf := func(id string) time.Time {
		if id != nodeID(1) {
			return time.Now()
		}
		return time.Now().Add(time.Duration(skew.Load()))
	}
	withSizes(t, nodes, func(cfg *replica.Config) {
		cfg.Retain.Age = guardedAge
		cfg.Clock = func() time.Time { return clockOf(cfg.ID) }
		cfg.ClockOf = func(_ context.Context, id string) (time.Time, error) { return clockOf(id), nil }
	}, func(t *testing.T, sized sizedCluster) {
		c := skewedCluster{sized, keepCluster{sized.cluster}, skew}
		c.create("orders", record.TopicConfig{RetainAge: guardedAge})
		c.create("users", record.TopicConfig{Keys: record.KeysNewest, TombstoneAge: guardedAge})
		c.create("mail", record.TopicConfig{KeepUnfinished: true, RetainAge: guardedAge, RetainSize: 1 << 30})
		c.ensureQueue("mail", "send", guardedAge)
		f(t, c)
	})
}

// restartSkewed lets the first node lead with that skew.
func (c skewedCluster) restartSkewed(skew time.Duration, whileStopped func(*node)) {
	n := c.nodes[nodeID(1)]
	require.NoError(c.t, n.stop())
	c.skew.Store(int64(skew))
	if whileStopped != nil {
		whileStopped(n)
	}
	n.start()
	n.await("ready", func(v replica.View) bool { return v.Ready })
	if l := c.leader(); l != n {
		c.eventually(func() bool { return l.r.Transfer(c.t.Context(), n.id) == nil }, "transferred")
	}
	n.await("leading", func(v replica.View) bool { return v.IsLeader && v.Ready })
}

// aging counts what is left.
type aging struct{ byTopic, byCluster, finishedJobs, deadJobs, letters, keyRecords int }

var (
	beforeTheAge = aging{byTopic: 10, byCluster: 10, finishedJobs: 2, deadJobs: 1, letters: 1, keyRecords: 2}
	afterTheAge  = aging{keyRecords: 1}
)

func (c skewedCluster) writeAging() {
	stamp := c.leader().r.Clock().Await().Stamp
	c.fillAt(stamp, "orders", 10)
	c.fillAt(stamp, "clicks", 10)
	c.mail.add(2, 10, 0)
	c.mail.work(1, dispatch.Done)
	c.mail.work(1, dispatch.GiveUp)
	_, err := c.appendGroup(keyedPart("users", "ann", "1", nil), keyedPart("users", "ann", "", nil), keyedPart("users", "bob", "1", nil))
	require.NoError(c.t, err)
	c.compactNow("users")
}

func (c skewedCluster) aging() aging {
	return aging{
		byTopic: c.kept("orders"), byCluster: c.kept("clicks"), finishedJobs: c.kept("mail"), letters: c.kept("mail.dead"),
		deadJobs:   int(c.leader().r.Topics().Consumers.QueuesOf("mail")[0].Jobs.Summary().Counts[jobs.Dead]),
		keyRecords: len(c.leader().storedOffsets("users")),
	}
}

func (c skewedCluster) requireFullAge() {
	c.t.Helper()
	time.Sleep(guardedAge / 2)
	require.Equal(c.t, beforeTheAge, c.aging(), "deleted before its age")
	time.Sleep(guardedAge / 2)
	require.Equal(c.t, afterTheAge, c.aging())
}

func TestAClockThatIsAheadChangesNoAge(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		nodes        int
		whileStopped func(*node)
	}{
		"one of three":    {3, nil},
		"alone":           {1, nil},
		"without a file":  {1, func(n *node) { require.NoError(n.c.t, n.fs.Remove("data/clock")) }},
		"with a bad file": {1, func(n *node) { require.NoError(n.c.t, n.fs.Corrupt("data/clock", 12, 4)) }},
	} {
		t.Run(name, func(t *testing.T) {
			withSkew(t, tc.nodes, func(t *testing.T, c skewedCluster) {
				c.writeAging()
				c.create("last", record.TopicConfig{})
				c.restartSkewed(wrongBy, tc.whileStopped)
				require.NotEmpty(t, c.leader().r.ClockStatus())
				c.requireFullAge()
			})
		})
	}
}

func TestAClockThatWasBehindChangesNoAge(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		withSkew(t, nodes, func(_ *testing.T, c skewedCluster) {
			c.restartSkewed(-wrongBy, nil)
			c.writeAging()
			c.skew.Store(0)
			c.requireFullAge()
		})
	}
}

func TestStampsFromTheFutureExpireWithTheNextOnes(t *testing.T) {
	t.Parallel()
	withSkew(t, 1, func(t *testing.T, c skewedCluster) {
		c.restartSkewed(wrongBy, nil)
		c.writeAging()
		c.restartSkewed(0, nil)
		c.writeAging()
		time.Sleep(guardedAge / 2)
		require.Equal(t, aging{byTopic: 20, byCluster: 20, finishedJobs: 4, deadJobs: 2, letters: 2, keyRecords: 3}, c.aging())
		time.Sleep(2 * guardedAge)
		require.Equal(t, afterTheAge, c.aging())
	})
}

func TestAWrongLeaderRunsJobsOnTime(t *testing.T) {
	t.Parallel()
	for _, skew := range []time.Duration{wrongBy, -wrongBy} {
		withSkew(t, 3, func(t *testing.T, c skewedCluster) {
			const delay = 20 * time.Second
			receiveAt := func(due time.Time) (receipt string) {
				got, _, err := c.mail.queues().Receive(t.Context(), dispatch.Caller{}, keptQueue, dispatch.ReceiveRequest{Wait: delay + 5*time.Second})
				require.NoError(t, err)
				require.Len(t, got, 1)
				require.WithinRange(t, time.Now(), due, due.Add(time.Second))
				return string(got[0].Receipt.AppendToken(nil))
			}
			due := time.Now().Add(delay)
			c.mail.add(1, 10, delay)
			c.restartSkewed(skew, nil)
			receipt := receiveAt(due)

			due = time.Now().Add(delay)
			_, _, err := c.mail.queues().Ack(t.Context(), keptQueue, dispatch.Ack{Receipts: []string{receipt}, Action: dispatch.Retry, Delay: delay})
			require.NoError(t, err)
			c.restartSkewed(0, nil)
			receiveAt(due)
		})
	}
}
