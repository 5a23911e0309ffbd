package server_test

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// doneWith returns a request that finishes a record of the queue mail, and asks for further ones.
func doneWith(d *logv1.Delivery, next uint32, worker string) *logv1.AckRequest {
	return &logv1.AckRequest{Topic: "orders", Queue: "mail", Receipts: []string{d.Receipt}, NextRecords: next, Worker: worker}
}

func delivered(resp *logv1.AckResponse) (values string) {
	for _, d := range resp.Deliveries {
		values += string(d.Record.Value[:1])
	}
	return values
}

// finish makes one call for alice, as a proxy does, and returns each response.
func (r *topicRig) finish(acks ...*logv1.AckRequest) (responses []callResult[*logv1.AckResponse]) {
	var req nodev1.FinishRequest
	for _, ack := range acks {
		req.Acks = append(req.Acks, call(proto.Marshal(ack)).ok(r.t))
	}
	for _, a := range call(r.proxy().Finish(r.ctx, &req)).ok(r.t).Answers {
		resp, refusal := new(logv1.AckResponse), new(spb.Status)
		require.NoError(r.t, proto.Unmarshal(a.Response, resp))
		require.NoError(r.t, proto.Unmarshal(a.Status, refusal))
		responses = append(responses, call(resp, status.ErrorProto(refusal)))
	}
	return responses
}

func TestAckLeasesTheNextRecords(t *testing.T) {
	r := startTopics(t, onlyOrders)
	r.fill("orders", "a", "b", "c", "d")
	first := call(r.alice.Receive(r.ctx, mail(1, 0))).ok(t).Deliveries[0]
	requireField(t, "next_records", call(r.alice.Ack(r.ctx, doneWith(first, 501, ""))).err)
	retry := doneWith(first, 1, "")
	retry.Action = logv1.AckAction_ACK_ACTION_RETRY
	requireField(t, "next_records", call(r.alice.Ack(r.ctx, retry)).err)

	for _, want := range []logv1.AckResult{logv1.AckResult_ACK_RESULT_OK, logv1.AckResult_ACK_RESULT_ALREADY_DONE} {
		var trailer metadata.MD
		resp := call(r.alice.Ack(r.ctx, doneWith(first, 2, "w"), grpc.Trailer(&trailer))).ok(t)
		require.Equal(t, []any{want, "bc"}, []any{resp.Results[0], delivered(resp)})
		require.Regexp(t, ":4$", trailer[record.MetadataPosition][0])
	}
	for _, step := range []struct {
		paused bool
		want   string
	}{{true, ""}, {false, "d"}, {false, ""}} {
		r.setMail(&logv1.QueueSettings{Paused: &step.paused}).ok(t)
		require.Equal(t, step.want, delivered(call(r.alice.Ack(r.ctx, doneWith(first, 2, ""))).ok(t)))
	}
}

// Consumers first runs the function that the test has left in onConsumers.
func (d controlledReplica) Consumers() *dispatch.Dispatcher {
	if f := d.onConsumers.Swap(nil); f != nil {
		(*f)()
	}
	return d.Replica.Consumers()
}

// The lease changes after the call has begun, and before the record is extended.
func TestAnExtensionReportsTheLeaseThatItGave(t *testing.T) {
	r := startTopics(t, onlyOrders)
	r.fill("orders", "a")
	receipt := call(r.alice.Receive(r.ctx, mail(1, 0))).ok(t).Deliveries[0].Receipt
	for _, lease := range []uint32{60_000, 20_000} {
		changed := make(chan error, 1)
		r.onConsumers.Store(new(func() { changed <- r.setMail(&logv1.QueueSettings{LeaseMs: &lease}).err }))
		require.Equal(t, lease, r.ack(logv1.AckAction_ACK_ACTION_EXTEND, receipt).ok(t).LeaseMs)
		require.NoError(t, <-changed)
	}
}

func TestFinishChecksEachAckSeparately(t *testing.T) {
	r := startTopics(t, onlyOrders)
	large := strings.Repeat(".", 600<<10)
	for _, value := range []string{"a", "b", "c", "d", "e" + large, "f" + large, "g"} {
		r.fill("orders", value)
	}
	held := call(r.alice.Receive(r.ctx, mail(4, 0))).ok(t).Deliveries
	forbidden, retry := doneWith(held[3], 1, ""), doneWith(held[3], 0, "")
	forbidden.Topic, retry.Action = "secret", logv1.AckAction_ACK_ACTION_RETRY
	responses := r.finish(
		doneWith(&logv1.Delivery{Receipt: "x"}, 1, ""), forbidden, retry,
		doneWith(held[0], 1, ""), doneWith(held[1], 2, ""), doneWith(held[2], 1, ""))
	requireField(t, "receipts", responses[0].err)
	require.Equal(t, codes.PermissionDenied, status.Code(responses[1].err))
	requireField(t, "action", responses[2].err)
	for i, want := range []string{"e", "f", ""} {
		require.Equal(t, want, delivered(responses[3+i].ok(t)), "all answers share 1 MiB")
	}
	require.EqualValues(t, 3, r.queue().FirstOpen)
	requireField(t, "acks", call(r.proxy().Finish(r.ctx, &nodev1.FinishRequest{Acks: make([][]byte, record.MaxFinishes+1)})).err)
}

func TestNextRecordsNeedTheRightToReceive(t *testing.T) {
	r := startTopics(t, "p, alice, orders, consume.ack\n")
	r.fill("orders", "a", "b")
	req := doneWith(call(r.root.Receive(r.ctx, mail(1, 0))).ok(t).Deliveries[0], 1, "")
	require.Empty(t, call(r.alice.Ack(r.ctx, req)).ok(t).Deliveries)
	require.Empty(t, r.finish(req)[0].ok(t).Deliveries)
	require.Equal(t, "b", delivered(call(r.root.Ack(r.ctx, req)).ok(t)))
}

func TestAnAckStreamEndsWithItsClientARefusalOrADrain(t *testing.T) {
	r := startTopics(t, onlyOrders)
	r.fill("orders", "a", "b", "c", "d")
	held := call(r.alice.Receive(r.ctx, mail(1, 0))).ok(t).Deliveries[0]
	open := func(want string) logv1.Topics_AckStreamClient {
		s := call(r.alice.AckStream(r.ctx)).ok(t)
		require.NoError(t, s.Send(doneWith(held, 1, "")))
		held = call(s.Recv()).ok(t).Deliveries[0]
		require.Equal(t, want, string(held.Record.Value))
		return s
	}
	closed, refused, idle := open("b"), open("c"), open("d")
	require.NoError(t, closed.Send(doneWith(held, 1, "")))
	require.NoError(t, closed.CloseSend())
	require.Empty(t, call(closed.Recv()).ok(t).Deliveries)
	require.ErrorIs(t, call(closed.Recv()).err, io.EOF)
	require.Zero(t, r.queue().Lag)

	require.NoError(t, refused.Send(&logv1.AckRequest{Topic: "secret", Queue: "mail"}))
	require.Equal(t, codes.PermissionDenied, status.Code(call(refused.Recv()).err))
	require.NoError(t, r.srv.Drain(r.ctx))
	require.IsType(t, apierr.Draining{}, call(idle.Recv()).refusal(t))
}
