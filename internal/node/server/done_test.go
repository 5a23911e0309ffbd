package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func recordWithDone(topic, value, done string) *logv1.TopicProduceRequest {
	req := recordTo(topic, value)
	req.Done = done
	return req
}

// groupWithDone returns two joined parts for the topic out.
func groupWithDone(done string) []*nodev1.Part {
	first, second := partOf("out", "1"), partOf("out", "2")
	first.Done, second.Joined = done, true
	return []*nodev1.Part{first, second}
}

func TestAnInputHasOneOutput(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	r.fill("orders", "a", "b", "c")
	got := call(r.alice.Receive(r.ctx, mail(3, 0))).ok(t).Deliveries
	already := apierr.AlreadyDone{Topic: "orders", Name: "mail"}

	one := recordWithDone("default", "A", got[0].Receipt)
	for range 2 {
		require.Zero(t, call(r.alice.Produce(withRequestID(t, "1"), one)).ok(t).Offset)
	}
	require.Equal(t, already, call(r.alice.Produce(r.ctx, one)).refusal(t))

	many := batchOf([]string{"out", "B"}, []string{"default", "B"})
	many.Done = got[1].Receipt
	call(r.alice.ProduceBatch(r.ctx, many)).ok(t)
	require.Equal(t, already, call(r.alice.ProduceBatch(r.ctx, many)).refusal(t))

	stream := call(r.alice.ProduceStream(r.ctx)).ok(t)
	for _, req := range []*logv1.TopicProduceRequest{recordWithDone("default", "C", got[2].Receipt), one, recordTo("default", "behind")} {
		_ = stream.Send(req) // Recv has the error
	}
	call(stream.Recv()).ok(t)
	require.Equal(t, already, call(stream.Recv()).refusal(t))
	r.fill("default", "end")
	require.Equal(t, []string{"A", "B", "C", "end"}, r.all("default"))
	require.Zero(t, r.queue().Lag)
}

func TestARefusedDoneTokenFailsOnlyItsGroup(t *testing.T) {
	r := startTopics(t, "p, alice, out, produce\np, alice, orders, consume.commit\n")
	r.fill("orders", "a")
	done := call(r.root.Consume(r.ctx, billing(""))).ok(t).Done
	receipt := call(r.root.Receive(r.ctx, mail(1, 0))).ok(t).Deliveries[0].Receipt
	var parts []*nodev1.Part
	for _, token := range []string{"malformed", receipt, "orders~gone~1~1~c", done, done} {
		parts = append(parts, groupWithDone(token)...)
	}
	stream := call(r.proxy().Append(r.ctx)).ok(t)
	require.Equal(t, []any{
		codes.InvalidArgument, codes.InvalidArgument, codes.PermissionDenied, codes.PermissionDenied,
		codes.FailedPrecondition, codes.FailedPrecondition, 0, 1, codes.AlreadyExists, codes.AlreadyExists,
	}, outcomes(t, sendParts(t, stream, 0, parts...).ok(t)))
	require.Equal(t, []any{0, 1}, outcomes(t, sendParts(t, stream, 0, parts...).ok(t))[6:8], "the batch is repeated")
	require.Equal(t, []uint64{0, 1}, []uint64{r.cursor().Lag, r.queue().Lag})
}

// I32 of replica: a refusal for a reused request id leaves the input open, so the advice to take a new id loses
// nothing.
func TestAReusedRequestIDFinishesNoInput(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	r.fill("orders", "a", "b", "c")
	got := call(r.alice.Receive(r.ctx, mail(3, 0))).ok(t).Deliveries
	done := call(r.alice.Consume(r.ctx, billing(""))).ok(t).Done
	used := withRequestID(t, "used")
	for _, topic := range []string{"out", "default"} {
		call(r.alice.Produce(used, recordTo(topic, "A"))).ok(t)
		for _, token := range []string{got[0].Receipt, done} {
			require.Equal(t, apierr.RequestIDReused{}, call(r.alice.Produce(used, recordWithDone(topic, "B", token))).refusal(t))
		}
	}
	many := batchOf([]string{"out", "A"}, []string{"default", "B"})
	many.Done = got[0].Receipt
	require.Equal(t, apierr.RequestIDReused{}, call(r.alice.ProduceBatch(used, many)).refusal(t))
	require.Equal(t, []uint64{3, 3}, []uint64{r.cursor().Lag, r.queue().Lag})

	call(r.alice.Produce(withRequestID(t, "new"), recordWithDone("out", "B", got[0].Receipt))).ok(t)
	require.Zero(t, call(r.alice.Produce(used, recordWithDone("out", "A", got[1].Receipt))).ok(t).Offset, "the same output")
	require.Equal(t, []string{"A", "B"}, r.all("out"))
	require.EqualValues(t, 1, r.queue().Lag)
}

// I32 of replica, for a proxy's batch: the records that first used the request id may be in the same batch. The refusal
// of one group does not affect the batch's other groups.
func TestAReusedRequestIDInABatchFinishesNoInput(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	r.fill("orders", "a", "b")
	got := call(r.alice.Receive(r.ctx, mail(2, 0))).ok(t).Deliveries
	withID := func(topic, value, done string) *nodev1.Part {
		p := partOf(topic, value)
		p.RequestKey, p.Done = []byte("a key of 16 byte"), done
		return p
	}
	stream := call(r.proxy().Append(r.ctx)).ok(t)
	parts := []*nodev1.Part{
		withID("out", "A", ""), withID("out", "B", ""), withID("out", "B", got[0].Receipt), withID("other", "B", got[1].Receipt),
	}
	for range 2 {
		require.Equal(t, []any{0, codes.InvalidArgument, codes.InvalidArgument, 0}, outcomes(t, sendParts(t, stream, 0, parts...).ok(t)))
		require.EqualValues(t, 1, r.queue().Lag)
	}
	require.Equal(t, []any{codes.InvalidArgument, 1}, outcomes(t, sendParts(t, stream, 4, parts[2], partOf("out", "C")).ok(t)))
	require.EqualValues(t, 1, r.queue().Lag)
}

// The response to a refused group is lost, and its output is appended elsewhere before the proxy sends it again.
func TestAResentBatchSucceedsOnlyWithItsInputFinished(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	r.fill("orders", "a")
	output, other := partOf("out", "A"), partOf("out", "A")
	output.RequestKey, other.RequestKey = []byte("a key of 16 byte"), []byte("a key of 16 byte")
	output.Done, output.ExpectedOffset = call(r.alice.Receive(r.ctx, mail(1, 0))).ok(t).Deliveries[0].Receipt, new(uint64(7))
	stream := call(r.proxy().Append(r.ctx)).ok(t)
	require.NotEqual(t, []any{0}, outcomes(t, sendParts(t, stream, 0, output).ok(t)))
	require.Equal(t, []any{0}, outcomes(t, sendParts(t, stream, 1, other).ok(t)))

	require.Equal(t, []any{codes.Unavailable}, outcomes(t, sendParts(t, stream, 0, output).ok(t)))
	require.Equal(t, []any{0}, outcomes(t, sendParts(t, stream, 2, output).ok(t)))
	require.Zero(t, r.queue().Lag)
}

func TestTheDoneTokenOfAMissingCursorChangesNothing(t *testing.T) {
	const done = "orders~billing~1~1~c"
	r := startTopics(t, aliceAndBob)
	require.Equal(t, billingMoved, call(r.alice.Produce(r.ctx, recordWithDone("out", "v", done))).refusal(t))
	require.Equal(t, billingMoved, r.commit(done).refusal(t))
	resp := sendParts(t, call(r.proxy().Append(r.ctx)).ok(t), 0, groupWithDone(done)...).ok(t)
	require.NotEmpty(t, resp.Parts[0].Error)
	require.Equal(t, []string{"default"}, r.listed(r.root, &logv1.ListTopicsRequest{}))
}
