package replica_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// evictedRig is one node with 600 records in each of the topics a and b.
type evictedRig struct {
	*cluster
	store *buckettest.Memory
	w     written
	r     *replica.Replica
}

func withEvicted(t *testing.T, test func(*testing.T, *evictedRig)) {
	testutil.Bubble(t, func(t *testing.T) {
		e := &evictedRig{store: buckettest.New("s3://b/logd"), w: written{}}
		e.cluster = bootPacked(t, 1, func(c *replica.Config) {
			withBucket(e.store)(c)
			c.Bucket.LocalBytes = 1
		})
		for range 200 {
			e.w.write(e.cluster, 1, "a", "b")
			time.Sleep(time.Millisecond)
		}
		e.r = e.leader().r
		test(t, e)
	})
}

// evict waits until all packs are evicted.
func (e *evictedRig) evict() {
	time.Sleep(90 * time.Second)
	for _, run := range e.r.Topics().View().Runs {
		require.False(e.t, slices.ContainsFunc(run.Packs, e.r.Topics().Packs.Has))
	}
}

// restart empties the caches, and gives the bucket a latency.
func (e *evictedRig) restart(latency time.Duration) {
	n := e.leader()
	require.NoError(e.t, n.stop())
	e.store.SetFault(func(ctx context.Context, _, _ string, effect func() error) error {
		if err := wait.Sleep(ctx, latency); err != nil {
			return err
		}
		return effect()
	})
	n.start()
	e.r = e.leader().r
}

func (e *evictedRig) topic(name string) catalog.Topic {
	t, err := e.r.Topics().Find(name)
	require.NoError(e.t, err)
	return t
}

func (e *evictedRig) create(name record.Consumer, at record.Offset) *machine.Consumer {
	c, err := e.r.Consumers().Change(context.Background(), dispatch.Caller{}, name, dispatch.Change{Op: entry.Ensure, Offset: &at})
	require.NoError(e.t, err)
	return c
}

func (e *evictedRig) receive(name record.Consumer, want record.Offset) []string {
	got, _, err := e.r.Consumers().Receive(context.Background(), dispatch.Caller{}, name, dispatch.ReceiveRequest{})
	require.NoError(e.t, err)
	require.Len(e.t, got, 1)
	require.Equal(e.t, want, got[0].Receipt.Offset)
	return []string{got[0].Receipt.Token()}
}

func (e *evictedRig) next(name record.Consumer, done string) (dispatch.Step, error) {
	return e.r.Consumers().Next(context.Background(), dispatch.Caller{}, dispatch.CursorAsk{CursorScope: catalog.CursorScope{Consumer: name}, Done: done})
}

func TestAHangingBucketDelaysNothingLocal(t *testing.T) {
	t.Parallel()
	withEvicted(t, func(t *testing.T, e *evictedRig) {
		queue, late, tail := record.Consumer{Topic: "a", Name: "q", Queue: true}, record.Consumer{Topic: "a", Name: "late"}, record.Consumer{Topic: "a", Name: "tail"}
		e.evict()
		require.NoError(t, e.r.TrimTopic(t.Context(), "a", 0, 4))
		e.create(queue, 598)
		leased := e.receive(queue, 598)
		_, _, err := e.r.Consumers().Ack(t.Context(), queue, dispatch.Ack{Receipts: e.receive(queue, 599), Action: dispatch.Retry})
		require.NoError(t, err)
		lagging := e.create(late, 300)
		old, err := e.next(late, "")
		require.NoError(t, err)
		e.restart(time.Hour)

		began := time.Now()
		_, err = e.r.Topics().Records.Lowest(e.topic("a").NoWait())
		require.True(t, pack.IsPending(err), "the floor lies in an evicted chunk: %v", err)
		extent, err := e.r.Topics().Space.Extent(e.topic("a"))
		require.NoError(t, err)
		require.LessOrEqual(t, extent.Lowest, record.Offset(4))
		lag, err := e.r.Topics().Consumers.Lag(lagging, time.Now())
		require.NoError(t, err)
		require.EqualValues(t, 300, lag.Records)
		require.Greater(t, lag.Age, time.Minute)

		e.create(tail, 600)
		step, err := e.next(tail, "")
		require.NoError(t, err)
		require.NoError(t, e.r.Consumers().Commit(t.Context(), catalog.CursorScope{Consumer: tail}, step.Done.Token()))
		e.w.write(e.cluster, 1, "a")
		step, err = e.next(tail, step.Done.Token())
		require.NoError(t, err)
		require.Equal(t, e.w["a"][600], string(step.Records[0].Data))

		verdicts, _, err := e.r.Consumers().Ack(t.Context(), queue, dispatch.Ack{Receipts: leased})
		require.NoError(t, err)
		require.Equal(t, []machine.Verdict{machine.Accepted}, verdicts)
		e.receive(queue, 600)
		output := func(done record.Mark) error {
			_, err := e.appendGroup(record.Part{Topic: "out", Count: 1, Records: replica.Framed("x"), Done: &done})
			return err
		}
		rewound := old.Done
		rewound.Epoch += 1 << 32
		require.Error(t, output(rewound))
		require.NoError(t, output(old.Done))
		require.Error(t, output(old.Done), "it is already done")
		require.Less(t, time.Since(began), 100*time.Millisecond)

		_, err = e.next(late, "")
		require.ErrorContains(t, err, "s3://b/logd has not sent")
		e.store.SetFault(nil)
		time.Sleep(time.Minute)
		e.w.requireOn(e.cluster, "a", 4)
	})
}

func TestASlowBucketServesConsumers(t *testing.T) {
	t.Parallel()
	withEvicted(t, func(t *testing.T, e *evictedRig) {
		queue, cursor := record.Consumer{Topic: "a", Name: "q", Queue: true}, record.Consumer{Topic: "b", Name: "c"}
		e.evict()
		e.restart(3 * time.Second)
		receipts := e.receive(queue, 0)
		e.restart(3 * time.Second)
		_, _, err := e.r.Consumers().Ack(t.Context(), queue, dispatch.Ack{Receipts: receipts, Action: dispatch.GiveUp})
		require.NoError(t, err)
		require.EqualValues(t, 1, e.topic("a"+record.DeadSuffix).Next)
		e.restart(3 * time.Second)
		list, _, err := e.r.Consumers().Jobs(t.Context(), queue, 7, 1)
		require.NoError(t, err)
		require.Equal(t, e.w["a"][7], string(list[0].Record))
		e.restart(3 * time.Second)
		step, err := e.next(cursor, "")
		require.NoError(t, err)
		require.Equal(t, e.w["b"][0], string(step.Records[0].Data))
		e.restart(3 * time.Second)
		require.NoError(t, e.r.Consumers().Commit(t.Context(), catalog.CursorScope{Consumer: cursor}, step.Done.Token()))
	})
}

func TestASizeLimitNeedsNoBucket(t *testing.T) {
	t.Parallel()
	withEvicted(t, func(t *testing.T, e *evictedRig) {
		const size = 30_000
		e.evict()
		e.restart(time.Hour)
		require.NoError(t, e.r.UpdateTopic(t.Context(), "a", record.TopicConfig{RetainSize: size}, record.AllTopicFields))
		time.Sleep(15 * time.Second)
		bytes, err := e.r.Topics().Space.BytesFrom(e.topic("a").NoWait(), 0)
		require.NoError(t, err, "the floor lies between chunks")
		require.True(t, size <= bytes && bytes <= size+65<<10, fmt.Sprint(bytes))
	})
}

func TestACorruptRangeGivesNoRecords(t *testing.T) {
	t.Parallel()
	withEvicted(t, func(t *testing.T, e *evictedRig) {
		e.evict()
		e.restart(0)
		for name, data := range e.store.Objects() {
			data = slices.Clone(data)
			if strings.HasSuffix(name, ".pack") {
				data[100]++
				e.store.Set(name, data)
			}
		}
		_, err := e.next(record.Consumer{Topic: "a", Name: "c"}, "")
		require.ErrorContains(t, err, "s3://b/logd/packs/")
		require.True(t, errors.Is(err, pack.ErrMissing) && !pack.IsPending(err))
	})
}

func TestAnEvictedScheduledJobHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	withEvicted(t, func(t *testing.T, e *evictedRig) {
		queue := record.Consumer{Topic: "a", Name: "q", Queue: true}
		e.create(queue, 600)
		schedule := func(in time.Duration) {
			_, err := e.appendGroup(record.Part{Topic: "a", Count: 1, Records: replica.Framed("x"), Due: record.DueAt(time.Now().Add(in))})
			require.NoError(t, err)
		}
		schedule(time.Minute)
		e.evict()
		e.restart(10 * time.Second)
		schedule(time.Second)
		time.Sleep(2 * time.Second)
		e.receive(queue, 601)
		e.receive(queue, 600)
	})
}

func TestEvictedFloorsAreLearntTogether(t *testing.T) {
	t.Parallel()
	withEvicted(t, func(t *testing.T, e *evictedRig) {
		e.evict()
		e.w.write(e.cluster, 200, "c", "d")
		e.evict()
		for name := range e.w {
			require.NoError(t, e.r.TrimTopic(t.Context(), name, 0, 4))
		}
		e.restart(time.Second)
		all, err := e.r.Topics().List()
		require.NoError(t, err)
		e.r.Topics().Records.LearnFloors(t.Context(), 1500*time.Millisecond, all...)
		for name := range e.w {
			lowest, err := e.r.Topics().Records.EstimateLowest(e.topic(name))
			require.NoError(t, err)
			require.EqualValues(t, 4, lowest)
		}
	})
}
