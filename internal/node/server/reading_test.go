package server_test

import (
	"context"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/server"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestFetchTopicReturnsPositions(t *testing.T) {
	r := startTopics(t, onlyOrders)
	p := r.proxy()
	require.Equal(t, apierr.PositionUnknown{},
		call(p.FetchTopic(r.ctx, &nodev1.FetchRequest{Topic: "orders", MinPosition: math.MaxUint64, WaitMs: 20_000, WithHoles: true})).refusal(t))
	call(r.root.ProduceBatch(r.ctx, batchOf([]string{"audit", "x", "y"}, []string{"orders", "a", "b"}, []string{"audit", "z"}))).ok(t)
	resp := call(p.FetchTopic(r.ctx, &nodev1.FetchRequest{Topic: "orders", Offset: 1, MinPosition: 5, WithHoles: true})).ok(t)
	require.Len(t, resp.Batches, 1)
	b := resp.Batches[0]
	require.Equal(t, []string{"b"}, values(t, b))
	require.Equal(t, []uint64{1, 3, 5}, []uint64{b.FirstOffset, b.GetPosition(), resp.Visible})
	o := call(p.TopicOffsets(r.ctx, &nodev1.OffsetsRequest{Topic: "orders", Time: proto.Int64(math.MaxInt64)})).ok(t)
	require.Equal(t, []uint64{0, 2, 2, 5, resp.TopicId}, []uint64{o.Lowest, o.GetNext(), o.GetAtTime(), o.Visible, o.TopicId})

	idle := call(p.FetchTopicStream(r.ctx, &nodev1.FetchRequest{Topic: "orders", Offset: 2, HeartbeatMs: 10, WithHoles: true})).ok(t)
	beat := call(idle.Recv()).ok(t)
	r.fill("audit", "w")
	for beat.Visible != 6 {
		beat = call(idle.Recv()).ok(t)
		require.Empty(t, beat.Batches)
	}
}

func TestOnlyAConfirmedLeaderTellsAProxyThatATopicIsMissing(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	r.fill("orders", "a")
	p := r.proxy()
	requireRefusal := func(want error) {
		t.Helper()
		for _, req := range []*nodev1.FetchRequest{{Topic: "none", WithHoles: true}, {Topic: "orders", TopicId: 99, WithHoles: true}} {
			require.IsType(t, want, call(p.FetchTopic(r.ctx, req)).refusal(t))
			require.IsType(t, want, call(call(p.FetchTopicStream(r.ctx, req)).ok(t).Recv()).refusal(t))
		}
		require.IsType(t, want, call(p.TopicOffsets(r.ctx, &nodev1.OffsetsRequest{Topic: "none"})).refusal(t))
	}
	requireRefusal(apierr.TopicNotFound{})
	r.confirmWith(func(context.Context) (record.Position, error) { return 0, context.DeadlineExceeded })
	requireRefusal(apierr.Behind{})
	require.IsType(t, apierr.NotLeader{}, call(r.root.ListTopics(r.ctx, &logv1.ListTopicsRequest{})).refusal(t))
	r.becomeFollower()
	requireRefusal(apierr.Behind{})

	s := call(p.FetchTopicStream(r.ctx, &nodev1.FetchRequest{Topic: "late", WaitMs: 30_000, HeartbeatMs: 30_000, WithHoles: true})).ok(t)
	call(s.Header()).ok(t)
	require.NoError(t, r.real.CreateTopic(r.ctx, "late", record.TopicConfig{}, 0))
	require.NotZero(t, call(s.Recv()).ok(t).TopicId)
	require.NoError(t, r.real.DeleteTopic(r.ctx, "late", 0))
	require.Equal(t, apierr.Behind{Visible: 1}, call(s.Recv()).refusal(t))
}

func TestAFollowerWaitsForTheLeadersChangesOfTopics(t *testing.T) {
	leaderResponses := make(chan server.ReadPoint)
	r := startTopics(t, aliceAndBob, func(c *server.Config) {
		c.ReadIndex = func(context.Context, string) (server.ReadPoint, error) { return <-leaderResponses, nil }
	})
	r.fill("orders", "a")
	readIndex := call(nodev1.NewNodeClient(r.dial(tlsconf.RoleStorage, "n2")).ReadIndex(r.ctx, &nodev1.ReadIndexRequest{})).ok(t)
	require.NotZero(t, readIndex.TopicChanges)
	require.Equal(t, r.real.Topics().Changes(), readIndex.TopicChanges)
	r.becomeFollower()
	// ahead runs a read while the leader has one more change, which this node applies after the leader's response.
	ahead := func(apply, read func() error) error {
		done := make(chan error, 1)
		go func() { done <- read() }()
		select {
		case leaderResponses <- server.ReadPoint{Position: 1, TopicChanges: r.real.Topics().Changes() + 1}:
		case err := <-done:
			t.Fatalf("the node did not ask the leader: %v", err)
		}
		require.NoError(t, apply())
		return reasonOf(t, <-done)
	}
	p := r.proxy()
	require.IsType(t, apierr.Behind{}, ahead(func() error { return nil }, func() error {
		return call(p.FetchTopic(r.ctx, &nodev1.FetchRequest{Topic: "orders", Linearizable: true, WithHoles: true})).err
	}))
	require.IsType(t, apierr.TopicNotFound{}, ahead(func() error { return r.real.DeleteTopic(r.ctx, "orders", 0) }, func() error {
		return call(r.alice.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders", Linearizable: true})).err
	}))
	create := func(name string) func() error {
		return func() error { return r.real.CreateTopic(r.ctx, name, record.TopicConfig{}, 0) }
	}
	require.IsType(t, apierr.OutOfRange{}, ahead(create("new"), func() error {
		return call(r.alice.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "new", Linearizable: true})).err
	}))
	require.IsType(t, apierr.TopicNotFound{}, ahead(create("other"), func() error {
		return call(r.alice.GetOffsets(r.ctx, &logv1.TopicOffsetsRequest{Topic: "none"})).err
	}))
}

func TestAStreamEndsWithItsTopicOrItsRight(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	p := r.proxy()
	next := map[string][]func() error{}
	for _, topic := range []string{"orders", "orders.gone", "audit", "default"} {
		r.fill(topic, "a")
		direct := call(r.alice.ConsumeStream(r.ctx, &logv1.TopicConsumeRequest{Topic: topic})).ok(t)
		proxied := call(p.FetchTopicStream(r.ctx, &nodev1.FetchRequest{Topic: topic, HeartbeatMs: 30_000, WithHoles: true})).ok(t)
		next[topic] = []func() error{func() error { return call(direct.Recv()).err }, func() error { return call(proxied.Recv()).err }}
		for _, recv := range next[topic] {
			require.NoError(t, recv())
		}
	}
	r.reload(basePolicy + onlyOrders)
	call(r.root.DeleteTopic(r.ctx, &logv1.DeleteTopicRequest{Topic: "orders.gone"})).ok(t)
	call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders.gone"})).ok(t)
	r.fill("orders.gone", "of another", "topic")
	for i := range 2 {
		requireDenied(t, next["audit"][i](), `"audit"`)
		requireDenied(t, next["default"][i]())
		require.IsType(t, apierr.TopicNotFound{}, reasonOf(t, next["orders.gone"][i]()))
		r.fill("orders", "b")
		require.NoError(t, next["orders"][i]())
	}
}
