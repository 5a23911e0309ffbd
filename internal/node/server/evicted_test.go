package server_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestEvictedRecordsDuringAndAfterAnOutage(t *testing.T) {
	t.Parallel()
	store := buckettest.New("s3://b/logd")
	r := keyRig{topicRig: startReplicaRig(t, onlyOrders+"p, keeper, *, consume\n", func(c *replica.Config) {
		c.FirstFormat, c.Bucket = replica.Format, bucket.Config{Store: store, LocalBytes: 1, PointInterval: time.Second, DeleteDelay: time.Hour}
	})}
	r.keys = logv1.NewKeysClient(r.dial(tlsconf.RoleClient, "alice"))
	r.create().ok(t)
	r.write(toKey("a", 3, nil), toKey("b", 1, nil)).ok(t)
	r.fill("other", "x")
	topics := r.real.Topics()
	require.Eventually(t, func() bool {
		v := topics.View()
		return v.Packed == 5 && !slices.ContainsFunc(v.Runs, func(run manifest.Run) bool { return slices.ContainsFunc(run.Packs, topics.Packs.Has) })
	}, time.Minute, 10*time.Millisecond)
	r.ctx = ctxOf(t)
	requireState := func(want apierr.BucketState, err error) {
		t.Helper()
		var e apierr.Overloaded
		require.ErrorAs(t, reasonOf(t, err), &e)
		require.Equal(t, want, e.Bucket)
		require.Contains(t, e.Why, "s3://b/logd")
	}

	store.SetFault(func(context.Context, string, string, func() error) error { return errors.New("access denied") })
	first, byTime := &logv1.TopicConsumeRequest{Topic: "orders"}, &logv1.TopicOffsetsRequest{Topic: "orders", Time: new(int64(1))}
	for _, err := range []error{
		call(r.root.Consume(r.ctx, first)).err, call(call(r.root.ConsumeStream(r.ctx, first)).ok(t).Recv()).err,
		call(r.root.GetOffsets(r.ctx, byTime)).err, r.get("a", 0).err, r.getMany("a", "b").err, r.fetchBackup(r.planBackup("other").ok(t)).err,
	} {
		requireState(apierr.BucketFailing, err)
		require.ErrorContains(t, err, "access denied")
	}
	r.write(toKey("a", 1, ifAt(2, 0))).ok(t)
	require.EqualValues(t, 4, r.get("a", 0).ok(t).Record.Offset)

	back := make(chan struct{})
	store.SetFault(func(ctx context.Context, _, _ string, effect func() error) error {
		return errors.Join(wait.For(ctx, back), effect())
	})
	time.Sleep(time.Second) // the node remembers a failure
	fetch := &nodev1.FetchRequest{Topic: "orders", HeartbeatMs: 10, WithHoles: true}
	requireState(apierr.BucketSlow, call(r.proxy().FetchTopic(r.ctx, fetch)).err)
	many := call(proto.Marshal(&logv1.GetManyKeysRequest{Topic: "orders", Keys: [][]byte{{'a'}, {'b'}}})).ok(t)
	requireState(apierr.BucketSlow, call(r.proxy().FetchKeys(r.ctx, &nodev1.FetchKeyRequest{Request: many})).err)
	long := r.getMany(append(slices.Repeat([]string{"a"}, 16), "b")...).ok(t)
	require.True(t, long.More, "a long lookup ends before an evicted record")
	require.Len(t, long.Results, 16)
	direct, proxied := call(r.root.ConsumeStream(r.ctx, first)).ok(t), call(r.proxy().FetchTopicStream(r.ctx, fetch)).ok(t)
	for range 3 {
		require.Empty(t, call(proxied.Recv()).ok(t).Batches, "a heartbeat")
	}
	close(back)
	for got := 0; got == 0; {
		got = len(call(proxied.Recv()).ok(t).Batches)
	}
	require.Zero(t, call(direct.Recv()).ok(t).Record.Offset)
	require.Equal(t, []uint64{0, 1, 2, 4}, r.history("a", false))
	reversed, _ := r.newestFirst("a")
	require.Equal(t, []uint64{4, 2, 1, 0}, reversed)
	require.EqualValues(t, 3, r.getMany("a", "b").ok(t).Results[1].Record.Offset)
	require.Zero(t, *call(r.root.GetOffsets(r.ctx, byTime)).ok(t).AtTime)
	require.NotEmpty(t, r.fetchBackup(r.planBackup("other").ok(t)).ok(t))
}
