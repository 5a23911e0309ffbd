package server_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Clients sort by these ages, so a pause between two rows must not make the later one look older.
func TestAListMeasuresAllAgesAtOneTime(t *testing.T) {
	var elapsed atomic.Int64
	r := startTopics(t, aliceAndBob, func(c *server.Config) {
		c.Clock = func() time.Time { return time.Now().Add(time.Duration(elapsed.Add(int64(time.Second)))) }
	})
	r.fill("orders", "v")
	for _, name := range []string{"a", "b"} {
		call(r.root.RewindCursor(r.ctx, &logv1.RewindCursorRequest{Topic: "orders", Cursor: name})).ok(t)
	}
	cursors := call(r.root.ListCursors(r.ctx, new(logv1.ListConsumersRequest))).ok(t).Cursors
	require.Len(t, cursors, 2)
	require.Positive(t, cursors[0].LagMs)
	require.Equal(t, cursors[0].LagMs, cursors[1].LagMs)
}

// BenchmarkLists measures a page out of 100,000 topics with a record and a cursor each, and a produce while lists run nonstop.
func BenchmarkLists(b *testing.B) {
	r, ctx := startSerialTopics(b, "p, alice, topic-9999*, consume\n"), b.Context()
	var fillers sync.WaitGroup
	for i := range 100 {
		fillers.Go(func() {
			for j := range 1000 {
				name := record.Consumer{Topic: fmt.Sprintf("topic-%02d%03d", i, j), Name: "reader"}
				_, err := r.root.Produce(ctx, recordTo(name.Topic, "a"))
				if err == nil {
					_, err = r.real.Consumers().Change(ctx, dispatch.Caller{}, name, dispatch.Change{Op: entry.Ensure})
				}
				if !assert.NoError(b, err) {
					return
				}
			}
		})
	}
	fillers.Wait()
	for _, tc := range []struct {
		name, after, topic, contains string
		client                       logv1.TopicsClient
		limit, want                  int
	}{
		{"first", "", "", "", r.root, 50, 50},
		{"middle", "topic-50000", "", "", r.root, 50, 50},
		{"one", "", "topic-50000", "", r.root, 1, 1},
		{"no match", "", "", "orders", r.root, 50, 0},
		{"few visible", "", "", "", r.alice, 50, 10},
	} {
		b.Run("topics/"+tc.name, func(b *testing.B) {
			req := &logv1.ListTopicsRequest{After: tc.after, Prefix: tc.topic, Contains: tc.contains, Limit: uint32(tc.limit)}
			for b.Loop() {
				require.Len(b, call(tc.client.ListTopics(ctx, req)).ok(b).Topics, tc.want)
			}
		})
		b.Run("cursors/"+tc.name, func(b *testing.B) {
			req := &logv1.ListConsumersRequest{AfterTopic: tc.after, Topic: tc.topic, Contains: tc.contains, Limit: uint32(tc.limit)}
			for b.Loop() {
				require.Len(b, call(tc.client.ListCursors(ctx, req)).ok(b).Cursors, tc.want)
			}
		})
	}
	produce := func(b *testing.B) {
		for b.Loop() {
			call(r.root.Produce(ctx, recordTo("topic-00000", "a"))).ok(b)
		}
	}
	b.Run("produce/alone", produce)
	var lister sync.WaitGroup
	lister.Go(func() {
		for ctx.Err() == nil {
			_, _ = r.alice.ListTopics(ctx, new(logv1.ListTopicsRequest)) // checked above
			_, _ = r.alice.ListCursors(ctx, new(logv1.ListConsumersRequest))
		}
	})
	b.Cleanup(lister.Wait)
	b.Run("produce/during lists", produce)
}
