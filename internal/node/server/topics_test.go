package server_test

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/base/limits/throttle/throttletest"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/machine"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// listed returns the names on a page, and "..." if another page follows.
func (r *topicRig) listed(c logv1.TopicsClient, req *logv1.ListTopicsRequest) (names []string) {
	r.t.Helper()
	resp := call(c.ListTopics(r.ctx, req)).ok(r.t)
	for _, topic := range resp.Topics {
		names = append(names, topic.Name)
	}
	if resp.More {
		names = append(names, "...")
	}
	return names
}

func TestTopicsAreCreatedSetListedAndDeleted(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	create := &logv1.CreateTopicRequest{Topic: "orders", RetainSeconds: 3600}
	requireDenied(t, call(r.alice.CreateTopic(r.ctx, create)).err, "setting retain_age")
	made := call(r.root.CreateTopic(r.ctx, create)).ok(t)
	require.Equal(t, apierr.TopicExists{Topic: "orders"}, call(r.root.CreateTopic(r.ctx, create)).refusal(t))
	call(r.alice.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders.eu"})).ok(t)
	r.fill("orders", "a")
	r.fill("audit", "b")

	set := func(seconds *uint64) callResult[*logv1.Topic] {
		return call(r.root.SetTopic(r.ctx, &logv1.SetTopicRequest{Topic: "orders", RetainSeconds: seconds}))
	}
	topic := set(nil).ok(t)
	require.Equal(t, []uint64{made.Id, 1, 3600}, []uint64{topic.Id, topic.Next, topic.RetainSeconds})
	require.NotContains(t, []uint64{topic.Bytes, topic.HeldBytes, uint64(topic.LastWrite)}, uint64(0))
	require.Zero(t, set(proto.Uint64(0)).ok(t).RetainSeconds)
	require.IsType(t, apierr.Invalid{}, set(proto.Uint64(math.MaxUint64)).refusal(t))

	require.Equal(t, []string{"audit", "default", "..."}, r.listed(r.alice, &logv1.ListTopicsRequest{Limit: 2}))
	require.Equal(t, []string{"orders", "orders.eu"}, r.listed(r.alice, &logv1.ListTopicsRequest{Limit: 2, After: "default"}))
	require.Equal(t, []string{"audit"}, r.listed(r.alice, &logv1.ListTopicsRequest{Prefix: "a"}))

	remove := func(name string, id uint64) callResult[*logv1.DeleteTopicResponse] {
		return call(r.root.DeleteTopic(r.ctx, &logv1.DeleteTopicRequest{Topic: name, TopicId: id}))
	}
	require.IsType(t, apierr.TopicNotFound{}, remove("orders", made.Id+1).refusal(t))
	require.Equal(t, "audit", remove("orders", made.Id).ok(t).HoldsMost.GetName())
	require.IsType(t, apierr.Invalid{}, remove("default", 0).refusal(t))
	require.IsType(t, apierr.TopicNotFound{}, set(nil).refusal(t))
	require.IsType(t, apierr.TopicNotFound{}, call(r.alice.Produce(r.ctx, recordTo("orders", "late"))).refusal(t))
	for _, method := range []string{"CreateTopic", "SetTopic", "DeleteTopic"} {
		require.NotEmpty(t, r.log.With("audit: allowed", method, "principal=root", "topic=orders"), method)
	}
}

func TestARefusedFirstUseCreatesNoTopic(t *testing.T) {
	r := startWithLimits(t, onlyOrders, replica.TopicLimits{NoCreate: true})
	for topic, want := range map[string]codes.Code{"orders": codes.NotFound, "audit": codes.PermissionDenied, "*": codes.InvalidArgument} {
		for _, err := range []error{
			call(r.alice.Produce(r.ctx, recordTo(topic, "x"))).err,
			call(r.alice.ProduceBatch(r.ctx, batchOf([]string{topic, "x"}))).err,
			call(r.alice.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: topic})).err,
			call(r.alice.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: topic})).err,
		} {
			require.ErrorContains(t, err, want.String())
		}
	}
	stream := call(r.proxy().Append(r.ctx)).ok(t)
	require.Equal(t, []any{codes.NotFound, codes.PermissionDenied}, outcomes(t, sendParts(t, stream, 0, partOf("orders", "x"), partOf("audit", "x")).ok(t)))
	require.IsType(t, apierr.Invalid{}, sendParts(t, stream, 2, partOf("*", "x")).refusal(t))
	require.Equal(t, []string{"default"}, r.listed(r.root, &logv1.ListTopicsRequest{}))

	r.fill("orders", "an administrator creates it")
	call(r.alice.Produce(r.ctx, recordTo("orders", "b"))).ok(t)
}

func TestATopicLimitErrorNamesTheLimit(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	for verdict, want := range map[machine.Verdict]struct{ limit, remedy string }{
		machine.TooMany:        {"max", "topics.max "},
		machine.TooFast:        {"creations_per_minute", "topics.creations_per_minute"},
		machine.TopicShareFull: {"share", "topics.max_per_principal"},
	} {
		r.refuseWith(func(replica.Batch) error { return &replica.TopicError{Topic: "orders", Verdict: verdict} })
		var got apierr.TopicLimit
		require.ErrorAs(t, call(r.alice.Produce(r.ctx, recordTo("orders", "x"))).refusal(t), &got)
		require.Equal(t, apierr.TopicLimit{Topic: "orders", Limit: want.limit, Why: got.Why}, got)
		require.Contains(t, got.Why, want.remedy)
	}
}

func TestAFollowerSendsAFirstUseToTheLeader(t *testing.T) {
	r := startWithLimits(t, aliceAndBob, replica.TopicLimits{NoCreate: true}) // only the leader's setting counts
	r.becomeFollower()
	r.refuseWith(func(replica.Batch) error { return &replica.NotLeaderError{LeaderID: otherID, Term: 4} })
	want := apierr.NotLeader{Leader: otherID, Address: "two:2", Term: 4}
	require.Equal(t, want, call(r.alice.Produce(r.ctx, recordTo("orders", "x"))).refusal(t))
	require.Equal(t, want, sendParts(t, call(r.proxy().Append(r.ctx)).ok(t), 0, partOf("orders", "x")).refusal(t))
}

func TestNoResponseRevealsAForbiddenTopic(t *testing.T) {
	r := startTopics(t, onlyOrders+"p, lee, orders*, admin\n")
	p, lee := r.proxy(), logv1.NewTopicsClient(r.dial(tlsconf.RoleAdmin, "lee"))
	refusals := func() (texts []string) {
		for _, err := range []error{
			call(r.alice.Produce(r.ctx, recordAt("secret", "x", 7))).err,
			call(r.alice.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "secret", Offset: 7})).err,
			call(r.alice.GetOffsets(r.ctx, &logv1.TopicOffsetsRequest{Topic: "secret"})).err,
			call(r.alice.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "secret"})).err,
			call(lee.SetTopic(r.ctx, &logv1.SetTopicRequest{Topic: "secret"})).err,
			call(lee.DeleteTopic(r.ctx, &logv1.DeleteTopicRequest{Topic: "secret"})).err,
			call(p.FetchTopic(r.ctx, &nodev1.FetchRequest{Topic: "secret", WithHoles: true})).err,
			call(p.TopicOffsets(r.ctx, &nodev1.OffsetsRequest{Topic: "secret"})).err,
		} {
			requireDenied(t, err)
			texts = append(texts, err.Error())
		}
		return texts
	}
	before := refusals()
	r.fill("secret", "a")
	r.fill("orders", "b")
	require.Equal(t, before, refusals())
	require.NotEmpty(t, r.log.With("audit: denied", "principal=alice", "secret"))
	require.Equal(t, []string{"orders"}, r.listed(r.alice, &logv1.ListTopicsRequest{Limit: 1}))
	require.Nil(t, call(lee.DeleteTopic(r.ctx, &logv1.DeleteTopicRequest{Topic: "orders"})).ok(t).HoldsMost)

	r.reload(basePolicy + aliceAndBob)
	early := call(p.Append(r.ctx)).ok(t) // it opens while alice may see the topic
	call(early.Header()).ok(t)
	r.reload(basePolicy + onlyOrders)
	r.refuseWith(func(replica.Batch) error { return &replica.DiskLowError{Holder: "secret", RetryAfter: time.Second} })
	require.ErrorContains(t, call(r.root.Produce(r.ctx, recordTo("orders", "x"))).err, "secret")
	for _, err := range []error{
		call(r.alice.Produce(r.ctx, recordTo("orders", "x"))).err,
		sendParts(t, early, 0, partOf("orders", "x")).err,
	} {
		require.IsType(t, apierr.Overloaded{}, reasonOf(t, err))
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestTopicsHasHealthAndRates(t *testing.T) {
	r := startTopics(t, aliceAndBob, func(c *server.Config) { c.Rates = throttle.Rates{Produce: 1, Consume: 1} })
	health := healthv1.NewHealthClient(r.dial(tlsconf.RoleClient, "probe"))
	call(health.Check(r.ctx, &healthv1.HealthCheckRequest{Service: "log.v1.Topics"})).ok(t)
	large := batchOf([]string{"orders", strings.Repeat("x", 1000<<10)})
	var produced, consumed error
	for range 7 { // more than a burst
		_, produced = r.alice.ProduceBatch(r.ctx, large)
		_, consumed = r.alice.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders"})
	}
	throttletest.RequireOverloaded(t, produced)
	throttletest.RequireOverloaded(t, consumed)
}
