package replica_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// I18: the configuration declares a retention age of an hour for a topic. An entry that lowers this age is in flight
// when the leader raises the floor of the lower age for another topic. The declared topic must keep its records.
func TestAFloorSparesADeclaredTopicWhoseLowerAgeIsInFlight(t *testing.T) {
	t.Parallel()
	const source, short = "00000000-0000-4000-8000-000000000001", 5 * time.Second
	bind := func(ctx context.Context, r *replica.Replica, age time.Duration) error {
		_, err := r.ChangeMirror(ctx, entry.MirrorChange{Op: entry.Bind, Peer: source, Bindings: []entry.Binding{
			{Name: "kept", SourceID: 7, TargetID: 2, First: 1, Config: record.TopicConfig{RetainAge: age}},
		}})
		return err
	}
	for name, lower := range map[string]func(context.Context, *replica.Replica, time.Duration) error{
		"mirror": bind,
		"administrator": func(ctx context.Context, r *replica.Replica, age time.Duration) error {
			return r.UpdateTopic(ctx, "kept", record.TopicConfig{RetainAge: age}, record.SetsRetainAge)
		},
		"administrator times out": func(ctx context.Context, r *replica.Replica, age time.Duration) error {
			ctx, cancel := context.WithTimeout(ctx, time.Millisecond)
			defer cancel()
			_ = r.UpdateTopic(ctx, "kept", record.TopicConfig{RetainAge: age}, record.SetsRetainAge)
			return nil
		},
	} {
		for _, age := range []time.Duration{0, short} {
			t.Run(fmt.Sprint(name, "/", age), func(t *testing.T) {
				testutil.Bubble(t, func(t *testing.T) {
					var r *replica.Replica
					var delay atomic.Int64
					c := newCluster(t, func(cfg *replica.Config) {
						cfg.Retain.Age = short
						cfg.OutdatedTopics = func() map[string]record.TopicConfig {
							if kept, err := r.Topics().Find("kept"); err == nil && kept.Config.RetainAge < time.Hour {
								return map[string]record.TopicConfig{"kept": kept.Config}
							}
							return nil
						}
					})
					c.onOpen = func(_ string, made *replica.Replica) {
						r = made
						r.BeforeStoring(func() { time.Sleep(time.Duration(delay.Swap(0))) })
					}
					c.boot(1)
					l, ctx := c.leader(), t.Context()
					hasRecords := func(name string) bool {
						topic, err := r.Topics().Find(name)
						require.NoError(t, err)
						return topic.HasRecords()
					}
					require.NoError(t, r.CreateTopic(ctx, "kept", record.TopicConfig{RetainAge: time.Hour}, 0))
					require.NoError(t, r.CreateTopic(ctx, "other", record.TopicConfig{RetainAge: age}, 0))
					for _, name := range []string{"kept", "other"} {
						_, err := l.submitAndWait(forTopic(name, "x"))
						require.NoError(t, err)
					}
					_, err := r.ChangeMirror(ctx, entry.MirrorChange{Op: entry.Follow, Peer: source, Patterns: []string{"kept"}})
					require.NoError(t, err)

					time.Sleep(short - time.Second/2)
					delay.Store(int64(2 * time.Second))
					require.NoError(t, lower(ctx, r, age))
					time.Sleep(short)
					require.True(t, hasRecords("kept"))

					require.NoError(t, r.UpdateTopic(ctx, "kept", record.TopicConfig{RetainAge: time.Hour}, record.SetsRetainAge))
					time.Sleep(short)
					require.True(t, hasRecords("kept"))
					require.False(t, hasRecords("other"))
				})
			})
		}
	}
}

// slowWriter returns a single node that takes that long for each write.
func slowWriter(t *testing.T, write time.Duration) (c *cluster, r *replica.Replica) {
	t.Helper()
	c = newCluster(t, func(*replica.Config) {})
	c.onOpen = func(_ string, made *replica.Replica) {
		r = made
		r.BeforeStoring(func() { time.Sleep(write) })
	}
	c.boot(1)
	c.leader()
	return c, r
}

func TestRetentionGoesOnWhileManyCallersChangeAges(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, r := slowWriter(t, 50*time.Millisecond)
		require.NoError(t, r.CreateTopic(t.Context(), "busy", record.TopicConfig{RetainAge: time.Hour}, 0))
		require.NoError(t, r.CreateTopic(t.Context(), "brief", record.TopicConfig{RetainAge: time.Second}, 0))
		_, err := c.leader().submitAndWait(forTopic("brief", "x"))
		require.NoError(t, err)

		ctx := testutil.Context(t, 5*time.Second)
		var callers sync.WaitGroup
		defer callers.Wait()
		for range 600 {
			callers.Go(func() {
				for ctx.Err() == nil {
					assert.NoError(t, r.UpdateTopic(t.Context(), "busy", record.TopicConfig{RetainAge: time.Hour}, record.SetsRetainAge))
				}
			})
		}
		<-ctx.Done()
		brief, err := r.Topics().Find("brief")
		require.NoError(t, err)
		require.False(t, brief.HasRecords())
	})
}

func TestRaisingAnAgeHeedsTheChangesInFlight(t *testing.T) {
	t.Parallel()
	type change func(context.Context, *replica.Replica) error
	set := func(age time.Duration) change {
		return func(ctx context.Context, r *replica.Replica) error {
			return r.UpdateTopic(ctx, "kept", record.TopicConfig{RetainAge: age}, record.SetsRetainAge)
		}
	}
	remove := func(ctx context.Context, r *replica.Replica) error { return r.DeleteTopic(ctx, "kept", 0) }
	create := func(ctx context.Context, r *replica.Replica) error {
		return r.CreateTopic(ctx, "kept", record.TopicConfig{RetainAge: 9 * time.Hour}, 0)
	}
	const raised = 3 * time.Hour
	for name, tc := range map[string]struct {
		changes []change
		want    time.Duration
	}{
		"shorter":                 {[]change{set(2 * time.Hour)}, raised},
		"longer":                  {[]change{set(9 * time.Hour)}, 9 * time.Hour},
		"the cluster's retention": {[]change{set(0)}, 0},
		"created again":           {[]change{remove, create}, 9 * time.Hour},
	} {
		for _, timeout := range []time.Duration{time.Millisecond, time.Minute} {
			t.Run(fmt.Sprint(name, "/", timeout), func(t *testing.T) {
				testutil.Bubble(t, func(t *testing.T) {
					_, r := slowWriter(t, 50*time.Millisecond)
					require.NoError(t, r.CreateTopic(t.Context(), "kept", record.TopicConfig{RetainAge: time.Hour}, 0))
					var callers sync.WaitGroup
					defer callers.Wait()
					for _, change := range tc.changes {
						callers.Go(func() { _ = change(testutil.Context(t, timeout), r) })
						synctest.Wait()
					}
					isRaised, err := r.RaiseTopic(t.Context(), "kept", record.TopicConfig{RetainAge: raised})
					require.NoError(t, err)
					require.Equal(t, tc.want == raised, isRaised)

					require.NoError(t, r.CreateTopic(t.Context(), "last", record.TopicConfig{}, 0)) // the node applies it after all changes
					kept, err := r.Topics().Find("kept")
					require.NoError(t, err)
					require.Equal(t, tc.want, kept.Config.RetainAge)
				})
			})
		}
	}
}
