package replica_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// A visit of a topic allocates, so allocations count the work. The test must not be parallel.
func TestTopicsAtRestCostNoWork(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := bootPacked(t, 1, func(c *replica.Config) { c.Retain.Age = 24 * time.Hour })
		r := c.leader().r
		add := func(name string, config record.TopicConfig) {
			require.NoError(t, r.CreateTopic(t.Context(), name, config, 0))
			_, err := r.Consumers().Change(t.Context(), dispatch.Caller{}, record.Consumer{Topic: name, Name: "q", Queue: true}, dispatch.Change{Op: entry.Ensure})
			require.NoError(t, err)
			p := record.Part{Topic: name, Count: 1, Records: record.AppendToBatch(nil, nil)}
			p.Schedule(record.DueAt(time.Now().Add(time.Hour)))
			pending, err := r.Submit(replica.Batch{Count: 1, Parts: []record.Part{p}, Timestamp: time.Now().UnixNano()})
			require.NoError(t, err)
			result, err := pending.Wait(t.Context())
			require.NoError(t, err)
			require.NoError(t, result.Parts[0].Err)
		}
		const seconds, pairs = 30, 150
		workWithMore := func(prefix string) float64 {
			for i := range pairs {
				add(fmt.Sprint(prefix, "kept", i), record.TopicConfig{KeepUnfinished: true, RetainAge: 10 * time.Minute, RetainSize: 1 << 20})
				add(fmt.Sprint(prefix, "sized", i), record.TopicConfig{RetainSize: 1 << 20})
			}
			time.Sleep(90 * time.Second)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			time.Sleep(seconds * time.Second)
			runtime.ReadMemStats(&after)
			return float64(after.Mallocs - before.Mallocs)
		}
		few := workWithMore("a") // the log then starts at a checkpoint, whose checks allocate too
		require.Less(t, (workWithMore("b")-few)/seconds/pairs, 0.2, "allocations a second for two topics")
	})
}

func TestFinishedJobsAtRestExpireOnTime(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := bootKeeping(t, 1, 200*time.Second, 1<<20)
		for range 2 {
			c.add(1, 10, 0)
			c.work(1, dispatch.Done)
			c.pass(50)
		}
		for _, step := range []struct{ seconds, lowest int }{{98, 0}, {6, 1}, {44, 1}, {6, 2}} {
			c.pass(step.seconds)
			lowest, err := c.leader().r.Topics().Records.Lowest(c.topic())
			require.NoError(t, err)
			require.EqualValues(t, step.lowest, lowest)
		}
	})
}

func TestAnErasureWaitsForNoTick(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, w := bootPacked(t, 3, nil), written{}
		w.write(c, 10, "a")
		time.Sleep(10 * time.Second)
		w.eraseOne(c, "a", 7)
		time.Sleep(10 * time.Millisecond) // the client searches for copies
		purge, err := c.leader().r.Erase(t.Context(), "", manifest.Erase{})
		require.NoError(t, err)
		time.Sleep(600 * time.Millisecond)
		require.True(t, c.confirmsPurge(purge, "<a 7>"))
	})
}
