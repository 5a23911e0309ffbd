package server_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestProduceBatchAppendsAllOrNothing(t *testing.T) {
	r := startTopics(t, onlyOrders)
	r.fill("orders", "a")
	req := batchOf([]string{"orders", "b", "c"}, []string{"audit", "x"}, []string{"orders", "d"})
	requireDenied(t, call(r.alice.ProduceBatch(r.ctx, req)).err, `"audit"`)
	req.Parts[2].ExpectedOffset = proto.Uint64(1)
	require.Equal(t, apierr.Conflict{Topic: "orders", Expected: 1, Next: 3}, call(r.root.ProduceBatch(r.ctx, req)).refusal(t))
	req.Parts[2].ExpectedOffset = proto.Uint64(3)
	require.Equal(t, []uint64{1, 0, 3}, call(r.root.ProduceBatch(r.ctx, req)).ok(t).Offsets)
	require.Equal(t, []string{"a", "b", "c", "d"}, r.all("orders"))
	require.Equal(t, []string{"x"}, r.all("audit"))
	require.Empty(t, r.all("default"))
}

func TestARequestIDCoversAllRecordsOfABatch(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	r.fill("a", "0")
	ctx, first := withRequestID(t, "1"), []string{"a", "1"}
	req := batchOf(first, []string{"b", "2", "3"})
	req.Parts[0].ExpectedOffset = proto.Uint64(1)
	for range 2 {
		require.Equal(t, []uint64{1, 0}, call(r.alice.ProduceBatch(ctx, req)).ok(t).Offsets)
		r.fill("b", "4")
	}
	for _, second := range [][]string{{"b", "2", "other"}, {"b", "2"}, {"b", "2", "3", "4"}} {
		require.IsType(t, apierr.RequestIDReused{}, call(r.alice.ProduceBatch(ctx, batchOf(first, second))).refusal(t), second)
	}
	require.IsType(t, apierr.RequestIDReused{}, call(r.alice.ProduceBatch(ctx, batchOf([]string{"a", "other"}, []string{"c", "2"}))).refusal(t))
	swapped := batchOf([]string{"b", "2", "3"}, first)
	require.Equal(t, []uint64{0, 1}, call(r.alice.ProduceBatch(ctx, swapped)).ok(t).Offsets, "the order of topics does not count")
	require.Equal(t, []string{"2", "3", "4", "4"}, r.all("b"))

	call(r.root.DeleteTopic(r.ctx, &logv1.DeleteTopicRequest{Topic: "b"})).ok(t)
	again := call(r.alice.ProduceBatch(ctx, req))
	require.Equal(t, apierr.OutcomeUnknown{Topic: "a", Offset: 1}, again.refusal(t), "a batch that was appended is not reported as refused")
	require.ErrorContains(t, again.err, `topic "a" at offset 1`)
	require.Equal(t, []string{"0", "1"}, r.all("a"))
}

// A proxy sends a batch again, after one of its topics was deleted and written anew.
func TestAResentBatchIsNotComparedWithANewTopic(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	a, b := partOf("a", "A"), partOf("b", "B")
	a.RequestKey, b.Joined = []byte("a key of 16 byte"), true
	stream := call(r.proxy().Append(r.ctx)).ok(t)
	require.Equal(t, []any{0, 0}, outcomes(t, sendParts(t, stream, 0, a, b).ok(t)))
	require.NoError(t, r.real.DeleteTopic(r.ctx, "a", 0))
	require.NoError(t, r.real.CreateTopic(r.ctx, "a", record.TopicConfig{}, 0))
	r.fill("a", "new")
	require.Equal(t, []any{0, 0}, outcomes(t, sendParts(t, stream, 0, a, b).ok(t)))
	require.Equal(t, []string{"B"}, r.all("b"))
}

func TestARequestIDForDefaultIsTheSameInBothServices(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	r.fill("orders", "a", "b")
	ctx, req := withRequestID(t, "1"), recordAt("default", "v", 0)
	require.Zero(t, call(r.alice.Produce(ctx, req)).ok(t).Offset)
	require.Zero(t, call(r.as("alice").Produce(ctx, &logv1.ProduceRequest{Record: req.Record})).ok(t).Offset)
	require.Equal(t, apierr.RequestIDReused{}, call(r.as("alice").Produce(ctx, &logv1.ProduceRequest{})).refusal(t))

	ctx, req = withRequestID(t, "2"), recordAt("default", "w", 2) // first without parts, then as a part
	require.EqualValues(t, 1, call(r.as("alice").Produce(ctx, &logv1.ProduceRequest{Record: req.Record})).ok(t).Offset)
	require.EqualValues(t, 1, call(r.alice.Produce(ctx, req)).ok(t).Offset)
	require.Equal(t, []string{"v", "w"}, r.all("default"))
}

func TestProduceStreamAppendsNothingAfterARefusal(t *testing.T) {
	for code, refused := range map[codes.Code]*logv1.TopicProduceRequest{
		codes.FailedPrecondition: recordAt("orders", "x", 7),
		codes.ResourceExhausted:  recordTo("orders2", "x"),
		codes.PermissionDenied:   recordTo("audit", "x"),
		codes.InvalidArgument:    recordTo("", "x"),
	} {
		t.Run(code.String(), func(t *testing.T) {
			r := startWithLimits(t, onlyOrders, replica.TopicLimits{Max: 1})
			s := call(r.alice.ProduceStream(r.ctx)).ok(t)
			for _, req := range []*logv1.TopicProduceRequest{recordTo("orders", "a"), recordAt("orders", "b", 1), refused} {
				require.NoError(t, s.Send(req))
			}
			_ = s.Send(recordTo("orders", "behind")) // the stream may have ended
			require.EqualValues(t, 0, call(s.Recv()).ok(t).Offset)
			require.EqualValues(t, 1, call(s.Recv()).ok(t).Offset)
			require.ErrorContains(t, call(s.Recv()).err, code.String())
			r.fill("orders", "c")
			require.Equal(t, []string{"a", "b", "c"}, r.all("orders"))
		})
	}
}

func TestATopicDeletedUnderAStreamLeavesLaterOutcomesUnknown(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	r.fill("orders", "a")
	r.hold()
	remove := sync.OnceValue(func() error { return r.real.DeleteTopic(r.ctx, "orders", 0) })
	r.refuseWith(func(replica.Batch) error { return remove() })
	s := call(r.alice.ProduceStream(r.ctx)).ok(t)
	require.NoError(t, s.Send(recordTo("orders", "x")))
	require.NoError(t, s.Send(recordTo("default", "behind")))
	first, _ := <-r.arrived, <-r.arrived
	r.settle(first, nil)
	end := call(s.Recv())
	require.Equal(t, apierr.OutcomeUnknown{}, end.refusal(t))
	require.ErrorContains(t, end.err, "orders")
}

func TestARefusedPartDoesNotAffectOtherGroups(t *testing.T) {
	r := startTopics(t, onlyOrders)
	s := call(r.proxy().Append(r.ctx)).ok(t)
	conflict, joined, broken, withID, reused := partOf("orders", "x"), partOf("default", "x"), partOf("orders", "x"), partOf("orders", "b"), partOf("orders", "x")
	conflict.ExpectedOffset, joined.Joined, broken.Records = proto.Uint64(0), true, []byte{9}
	withID.RequestKey, reused.RequestKey = []byte("0123456789abcdef"), []byte("0123456789abcdef")
	large := partOf("orders.large", strings.Repeat("x", 600<<10)) // a batch has space for one
	for range 2 {                                                 // the second is a repeat
		resp := sendParts(t, s, 0, partOf("orders", "a"), conflict, partOf("orders", "x"), joined, broken, withID, withID, reused, large, large).ok(t)
		require.Equal(t, []any{
			0, codes.FailedPrecondition, codes.PermissionDenied, codes.PermissionDenied, codes.InvalidArgument,
			1, 1, codes.InvalidArgument, 0, codes.InvalidArgument,
		}, outcomes(t, resp))
		require.EqualValues(t, 3, resp.Position)
	}
	require.Equal(t, []any{codes.PermissionDenied}, outcomes(t, sendParts(t, s, 10, partOf("audit", "x")).ok(t)))
	require.Equal(t, []any{2}, outcomes(t, sendParts(t, s, 11, partOf("orders", "c")).ok(t)))
	require.Equal(t, []string{"a", "b", "c"}, r.all("orders"))
}

func TestARepeatKeepsItsOutcomeWhenRightsChange(t *testing.T) {
	r := startTopics(t, onlyOrders)
	s := call(r.proxy().Append(r.ctx)).ok(t)
	order, audit := partOf("orders", "a"), partOf("audit", "b")
	order.RequestKey = []byte("0123456789abcdef")
	require.Equal(t, []any{0, codes.PermissionDenied}, outcomes(t, sendParts(t, s, 0, order, audit).ok(t)))
	r.reload(basePolicy + "p, alice, audit, produce\n")
	require.Equal(t, []any{0, codes.Unavailable}, outcomes(t, sendParts(t, s, 0, order, audit).ok(t)))
	require.Equal(t, []any{codes.PermissionDenied, 0}, outcomes(t, sendParts(t, s, 2, order, audit).ok(t)))
	r.reload(basePolicy)
	requireDenied(t, call(s.Recv()).err)
}
