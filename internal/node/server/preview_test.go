package server_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/server"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestAPreviewCountsWhatAnAgeDeletes(t *testing.T) {
	var ahead atomic.Int64 // only the server sees it, so retention deletes nothing
	r := startTopics(t, onlyOrders, func(c *server.Config) {
		c.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		c.Retention = func() *nodev1.Retention { return &nodev1.Retention{AgeNanos: int64(25 * time.Hour), Bytes: 99} }
	})
	const hour = 3600
	hours := func(n uint64) *uint64 { return new(n * hour) }
	aged, sized := record.TopicConfig{RetainAge: 100 * time.Hour}, record.TopicConfig{RetainSize: 1 << 20}
	keeping := record.TopicConfig{RetainAge: 15 * time.Hour, RetainSize: 1 << 20, KeepUnfinished: true}
	require.NoError(t, r.real.CreateTopic(r.ctx, "orders", aged, 0))
	r.setMail(nil).ok(t)
	for _, due := range []uint64{20, 5, 40, 0, 30} {
		call(r.jobsOf("alice").Schedule(r.ctx, inHours(due, "orders", "x"))).ok(t)
	}
	ahead.Store(int64(10 * time.Hour))
	preview := func(c *logv1.TopicChange) callResult[*logv1.Topic] {
		return call(r.root.SetTopic(r.ctx, &logv1.SetTopicRequest{Topic: "orders", Preview: c}))
	}
	type change = logv1.TopicChange
	type want = logv1.TopicPreview
	for name, tc := range map[string]struct {
		from   record.TopicConfig
		change *change
		want   *want
	}{
		"longer":             {aged, &change{RetainSeconds: hours(101)}, &want{}},
		"harmless":           {aged, &change{RetainSeconds: hours(41)}, &want{RetainSeconds: 41 * hour}},
		"from the append":    {aged, &change{RetainSeconds: hours(39)}, &want{RetainSeconds: 39 * hour, ScheduledJobs: 1}},
		"shorter":            {aged, &change{RetainSeconds: hours(9)}, &want{RetainSeconds: 9 * hour, Records: 5, ScheduledJobs: 3}},
		"first":              {sized, &change{RetainSeconds: hours(21)}, &want{RetainSeconds: 21 * hour, ScheduledJobs: 2}},
		"beyond the cluster": {record.TopicConfig{}, &change{RetainSeconds: hours(26)}, &want{RetainSeconds: 26 * hour, ScheduledJobs: 2}},
		"no age":             {aged, &change{RetainSeconds: hours(0)}, &want{RetainSeconds: 25 * hour, ClusterBytes: 99}},
		"no size":            {sized, &change{RetainBytes: new(uint64(0))}, &want{RetainSeconds: 25 * hour, ClusterBytes: 99}},
		"keys instead":       {aged, &change{RetainSeconds: hours(0), Keys: new(logv1.KeyMode_KEY_MODE_HISTORY)}, &want{}},
		"jobs are kept":      {keeping, &change{RetainSeconds: hours(9)}, &want{RetainSeconds: 9 * hour, Records: 3, AtMost: true}},
		"no longer kept":     {keeping, &change{KeepUnfinished: new(false)}, &want{RetainSeconds: 15 * hour, ScheduledJobs: 3, RetainBytes: 1 << 20}},
	} {
		require.NoError(t, r.real.UpdateTopic(r.ctx, "orders", tc.from, record.AllTopicFields))
		got := preview(tc.change).ok(t).Preview
		require.True(t, proto.Equal(tc.want, got), "%s: %v", name, got)
		require.Equal(t, tc.from, call(r.real.Topics().Find("orders")).ok(t).Config, name)
	}

	require.ErrorContains(t, preview(&change{KeepUnfinished: new(true), RetainBytes: new(uint64(0))}).err, "needs a retain_size")
	require.ErrorContains(t, preview(&change{Keys: new(logv1.KeyMode_KEY_MODE_NEWEST)}).err, "queue")
	mixed := &logv1.SetTopicRequest{Topic: "orders", RetainSeconds: hours(1), Preview: &change{}}
	require.IsType(t, apierr.Invalid{}, call(r.root.SetTopic(r.ctx, mixed)).refusal(t))
}

func TestAPreviewPassesStampsFromTheFuture(t *testing.T) {
	var ahead atomic.Int64
	r := startTopics(t, onlyOrders, func(c *server.Config) {
		c.Clock = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	})
	for _, hours := range []time.Duration{999, 0, 0, 0, 10} {
		ahead.Store(int64(hours * time.Hour))
		r.fill("orders", "x")
		if hours < 999 {
			r.fill("later", "x")
		}
	}
	for topic, want := range map[string]uint64{"orders": 4, "later": 3} {
		req := &logv1.SetTopicRequest{Topic: topic, Preview: &logv1.TopicChange{RetainSeconds: new(uint64(3600))}}
		require.Equal(t, want, call(r.root.SetTopic(r.ctx, req)).ok(t).GetPreview().GetRecords(), topic)
	}
}

func TestAChangeOfJobsPastTheEndChangesNothing(t *testing.T) {
	r := startTopics(t, onlyOrders)
	r.fill("orders", "a")
	r.setMail(nil).ok(t)
	alice := r.jobsOf("alice")
	for _, err := range []error{
		call(alice.Cancel(r.ctx, &logv1.CancelJobsRequest{Topic: "orders", Queue: "mail", Offsets: []uint64{0, 1}})).err,
		call(alice.Redrive(r.ctx, &logv1.RedriveJobsRequest{Topic: "orders", Queue: "mail", Offsets: []uint64{1}})).err,
		call(alice.Purge(r.ctx, &logv1.PurgeQueueRequest{Topic: "orders", Queue: "mail", Before: new(uint64(2))})).err,
		call(alice.Rewind(r.ctx, &logv1.RewindQueueRequest{Topic: "orders", Queue: "mail", Offset: new(uint64(2))})).err,
	} {
		require.IsType(t, apierr.OutOfRange{}, reasonOf(t, err))
	}
	require.EqualValues(t, 1, r.queue().Jobs.Ready)
}
