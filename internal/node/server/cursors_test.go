package server_test

import (
	"context"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/node/server"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// billing returns a request for the cursor billing of the topic orders.
func billing(done string) *logv1.TopicConsumeRequest {
	return &logv1.TopicConsumeRequest{Topic: "orders", Cursor: "billing", Done: done}
}

func ofPartition(req *logv1.TopicConsumeRequest) *logv1.TopicConsumeRequest {
	req.Topic += ":0"
	return req
}

var billingMoved = apierr.CursorMoved{Topic: "orders", Cursor: "billing"}

func (r *topicRig) commit(done string) callResult[*logv1.CommitResponse] {
	return call(r.alice.Commit(r.ctx, &logv1.CommitRequest{Topic: "orders", Cursor: "billing", Done: done}))
}

func (r *topicRig) rewind(offset uint64) callResult[*logv1.Cursor] {
	return call(r.alice.RewindCursor(r.ctx, &logv1.RewindCursorRequest{Topic: "orders", Cursor: "billing", Offset: offset}))
}

func (r *topicRig) cursor() *logv1.Cursor {
	return call(r.root.ListCursors(r.ctx, &logv1.ListConsumersRequest{Name: "billing"})).ok(r.t).Cursors[0]
}

func requireField(t *testing.T, field string, err error) {
	t.Helper()
	var invalid apierr.Invalid
	require.ErrorAs(t, reasonOf(t, err), &invalid)
	require.Equal(t, field, invalid.Field)
}

func TestCursorLifecycle(t *testing.T) {
	r := startTopics(t, onlyOrders)
	require.IsType(t, apierr.TopicNotFound{}, call(r.alice.Consume(r.ctx, billing(""))).refusal(t))
	r.fill("other", "x")
	r.fill("orders", "a", "b")
	var done string
	for offset, value := range []string{"a", "b"} {
		var trailer metadata.MD
		resp := call(r.alice.Consume(r.ctx, billing(done), grpc.Trailer(&trailer))).ok(t)
		require.Equal(t, []any{uint64(offset), value}, []any{resp.Record.Offset, string(resp.Record.Value)})
		require.Equal(t, []string{cluster + ":3"}, trailer.Get(record.MetadataPosition))
		done = resp.Done
	}
	r.commit(done).ok(t)
	require.EqualValues(t, 2, r.cursor().Next)
	require.True(t, proto.Equal(&logv1.ConsumeResponse{Done: done}, call(r.alice.Consume(r.ctx, billing(done))).ok(t)))
	require.Nil(t, call(r.alice.Consume(r.ctx, billing(""))).ok(t).Record)

	ahead := call(record.ParseToken("", done)).ok(t)
	ahead.Offset++
	require.Equal(t, billingMoved, r.commit(ahead.Token()).refusal(t), "its check fits no record")
	stored, _ := r.real.Topics().Consumers.Find(ahead.Consumer)
	ahead.Epoch = stored.Consumer.Epoch
	requireField(t, "done", r.commit(ahead.Token()).err)
	require.Equal(t, apierr.OutOfRange{Offset: 3, Next: 2}, r.rewind(3).refusal(t))
	require.EqualValues(t, 1, r.rewind(1).ok(t).Lag)
	require.Equal(t, billingMoved, r.commit(done).refusal(t))

	remove := &logv1.DeleteCursorRequest{Topic: "orders", Cursor: "billing"}
	call(r.alice.DeleteCursor(r.ctx, remove)).ok(t)
	require.IsType(t, apierr.CursorNotFound{}, call(r.alice.DeleteCursor(r.ctx, remove)).refusal(t))
	require.Len(t, r.log.With("audit: allowed", "RewindCursor", "principal=alice", "topic=orders cursor=billing offset=1"), 1)
	require.NotEmpty(t, r.log.With("audit: allowed", "DeleteCursor"))
}

func TestInvalidCursorFieldsAreRefused(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	for req, field := range map[*logv1.TopicConsumeRequest]string{
		{Cursor: "c", Offset: 1}: "offset", {Cursor: "c", TopicId: 1}: "topic_id", {Cursor: "c", Done: "x"}: "done",
		{Cursor: "c", WaitMs: math.MaxUint32}: "wait_ms",
		{Cursor: "a b"}:                       "cursor", {Done: "x"}: "cursor", {WaitMs: 1}: "cursor", {Exclusive: true}: "cursor",
		{TakeOverAfterMs: 1000}: "exclusive", {Cursor: "c", Exclusive: true, TakeOverAfterMs: 999}: "take_over_after_ms",
	} {
		req.Topic = "default"
		requireField(t, field, call(r.alice.Consume(r.ctx, req)).err)
		requireField(t, field, call(call(r.alice.ConsumeStream(r.ctx, req)).ok(t).Recv()).err)
	}
	requireField(t, "cursor", call(r.alice.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "default", MaxRecords: 1})).err)
	for req, field := range map[*logv1.TopicConsumeRequest]string{
		{Topic: "default:0", TakeOver: true}:                                "exclusive",
		{Topic: "default", MaxRecords: 2}:                                   "max_records",
		{Topic: "default:0", AllPartitions: &logv1.TopicRange{}}:            "all_partitions",
		{Topic: "default", AllPartitions: &logv1.TopicRange{Bookmark: "x"}}: "all_partitions",
	} {
		req.Cursor = "c"
		requireField(t, field, call(call(r.alice.ConsumeStream(r.ctx, req)).ok(t).Recv()).err)
	}
	requireField(t, "take_over", call(r.alice.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "default", Cursor: "c", TakeOver: true})).err)
	req := &logv1.TopicConsumeRequest{Topic: "default", Cursor: "c", Exclusive: true, Linearizable: true}
	requireField(t, "exclusive", call(r.alice.Consume(r.ctx, req)).err)
	requireField(t, "linearizable", call(call(r.alice.ConsumeStream(r.ctx, req)).ok(t).Recv()).err)
}

func TestAStreamTakesOverWhenTheHoldBeforeItEnds(t *testing.T) {
	r := startTopics(t, onlyOrders)
	r.fill("orders", "a", "b")
	r.rewind(1).ok(t)
	ctx, release := context.WithCancel(r.ctx)
	defer release()
	hold := call(r.proxy().HoldCursor(ctx, &nodev1.HoldCursorRequest{Topic: "orders", Cursor: "billing", Exclusive: true})).ok(t)
	held := call(hold.Recv()).ok(t)
	require.Equal(t, []uint64{2, 1, 2}, []uint64{held.TopicId, held.Offset, held.Position})
	require.True(t, r.cursor().Owned)

	req := billing("")
	req.Exclusive = true
	stream := call(r.alice.ConsumeStream(r.ctx, req)).ok(t)
	done := record.Mark{Consumer: record.Consumer{Topic: "orders", Name: "billing"}, Epoch: held.Epoch, Offset: 2}
	r.commit(done.Token()).ok(t)
	r.fill("orders", "c")
	release()
	resp := call(stream.Recv()).ok(t)
	require.Equal(t, "c", string(resp.Record.Value))
	require.Equal(t, billingMoved, r.commit(done.Token()).refusal(t))
	r.commit(resp.Done).ok(t)
	require.EqualValues(t, 3, r.cursor().Next)
	r.rewind(0).ok(t)
	require.Equal(t, billingMoved, call(stream.Recv()).refusal(t))
}

func TestAStreamIssuesTheTokensOfSingleReads(t *testing.T) {
	r := startTopics(t, onlyOrders)
	r.fill("orders", "a")
	stream := call(r.alice.ConsumeStream(r.ctx, ofPartition(billing("")))).ok(t)
	hold := call(r.proxy().HoldCursor(r.ctx, &nodev1.HoldCursorRequest{Topic: "orders", Cursor: "billing"})).ok(t)
	held := call(hold.Recv()).ok(t)
	r.fill("orders", "b")
	r.fill("orders", "c")
	for range 3 {
		done := call(stream.Recv()).ok(t).Done
		require.Equal(t, call(r.alice.Consume(r.ctx, ofPartition(billing("")))).ok(t).Done, done)
		require.NotEqual(t, held.Epoch, call(record.ParseToken("", done)).ok(t).Epoch)
		r.commit(done).ok(t)
	}
}

func TestAStreamReplacesAnOwner(t *testing.T) {
	r := startTopics(t, onlyOrders)
	r.fill("orders", "a")
	open := func(req *logv1.TopicConsumeRequest) (logv1.Topics_ConsumeStreamClient, string) {
		req.Topic, req.Cursor, req.Exclusive = "orders", "billing", true
		stream := call(r.alice.ConsumeStream(r.ctx, req)).ok(t)
		return stream, call(stream.Recv()).ok(t).Done
	}
	owner, done := open(&logv1.TopicConsumeRequest{})
	for _, req := range []*logv1.TopicConsumeRequest{{TakeOver: true}, {TakeOverAfterMs: 1000}} {
		next, nextDone := open(req)
		require.Equal(t, billingMoved, call(owner.Recv()).refusal(t))
		require.Equal(t, billingMoved, r.commit(done).refusal(t))
		owner, done = next, nextDone
	}
	r.commit(done).ok(t)
}

func TestACursorReportsRecordsDeletedByRetention(t *testing.T) {
	const records = 10
	r := startTopics(t, onlyOrders, func(c *server.Config) { c.Rates.Consume = 1 })
	for range records {
		r.fill("orders", large)
	}
	overtaken := call(r.alice.ConsumeStream(r.ctx, billing(""))).ok(t) // its rate stops it after five records
	call(overtaken.Recv()).ok(t)
	require.NoError(t, r.real.UpdateTopic(r.ctx, "orders", record.TopicConfig{RetainSize: 2 * mib}, record.SetsRetainSize))
	require.Eventually(t, func() bool {
		return call(r.root.GetOffsets(r.ctx, &logv1.TopicOffsetsRequest{Topic: "orders"})).v.GetLowest() > 5
	}, testTimeout, 10*time.Millisecond)
	r.srv.SetRates(throttle.Rates{})
	var skipped uint64
	for next := uint64(1); next < records; {
		resp := call(overtaken.Recv()).ok(t)
		require.Equal(t, next+resp.Skipped, resp.Record.Offset)
		next, skipped = resp.Record.Offset+1, skipped+resp.Skipped
	}
	require.Positive(t, skipped)
	successor := billing("")
	successor.TakeOver = true
	late := call(r.alice.ConsumeStream(r.ctx, successor)).ok(t)
	for _, resp := range []*logv1.ConsumeResponse{call(late.Recv()).ok(t), call(r.alice.Consume(r.ctx, billing(""))).ok(t)} {
		require.Equal(t, resp.Record.Offset, resp.Skipped)
	}
}

func TestListsHavePagesAndHideOtherTopics(t *testing.T) {
	r := startTopics(t, onlyOrders)
	for _, topic := range []string{"orders", "orders2", "secret"} {
		r.fill(topic, "v")
		for _, name := range []string{"a", "b"} {
			call(r.root.RewindCursor(r.ctx, &logv1.RewindCursorRequest{Topic: topic, Cursor: name})).ok(t)
		}
	}
	r.setMail(nil).ok(t)
	for req, want := range map[*logv1.ListConsumersRequest]string{
		{}:                                "orders/a orders/b orders2/a orders2/b false",
		{Name: "b", Limit: 2}:             "orders/b orders2/b false",
		{Topic: "orders", AfterName: "a"}: "orders/b false",
		{AfterTopic: "orders", AfterName: "a", Limit: 2}: "orders/b orders2/a true",
	} {
		resp := call(r.alice.ListCursors(r.ctx, req)).ok(t)
		var names []string
		for _, c := range resp.Cursors {
			names = append(names, c.Topic+"/"+c.Name)
		}
		require.Equal(t, want, fmt.Sprint(strings.Join(names, " "), " ", resp.More))
	}
	require.Len(t, call(r.alice.ListQueues(r.ctx, &logv1.ListConsumersRequest{})).ok(t).Queues, 1)
	requireDenied(t, call(r.alice.ListQueues(r.ctx, &logv1.ListConsumersRequest{Topic: "secret"})).err)
	require.IsType(t, apierr.TopicNotFound{}, call(r.alice.ListQueues(r.ctx, &logv1.ListConsumersRequest{Topic: "orders3"})).refusal(t))
}
