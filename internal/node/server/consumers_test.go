package server_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// consumerCalls makes alice's calls on the consumers of the topic orders. It returns their errors, grouped by the parts
// of the "consume" permission that each call needs.
func consumerCalls(r *topicRig, proxy nodev1.NodeClient) map[string][]error {
	const done, receipt = "orders~billing~1~1~c", "orders~mail~1~0~1~1~q"
	return map[string][]error{
		"read commit": {
			call(r.alice.Consume(r.ctx, billing(done))).err,
			call(call(r.alice.ConsumeStream(r.ctx, billing(done))).ok(r.t).Recv()).err,
			call(call(proxy.HoldCursor(r.ctx, &nodev1.HoldCursorRequest{Topic: "orders", Cursor: "billing", Done: done})).ok(r.t).Recv()).err,
		},
		"commit":  {r.commit(done).err, call(r.alice.Produce(r.ctx, recordWithDone("out", "v", done))).err},
		"receive": {call(r.alice.Receive(r.ctx, mail(1, 0))).err},
		"ack":     {r.ack(0, receipt).err, call(r.alice.Produce(r.ctx, recordWithDone("out", "v", receipt))).err},
		"manage": {
			r.rewind(0).err, r.setMail(nil).err,
			call(r.alice.DeleteCursor(r.ctx, &logv1.DeleteCursorRequest{Topic: "orders", Cursor: "billing"})).err,
			call(r.alice.DeleteQueue(r.ctx, &logv1.DeleteQueueRequest{Topic: "orders", Queue: "mail"})).err,
		},
	}
}

func TestEachCallNeedsItsPartOfConsumeOnItsTopic(t *testing.T) {
	r := startTopics(t, "")
	proxy := r.proxy()
	for _, granted := range []string{"", "read", "commit", "read commit", "receive", "ack", "manage"} {
		policy := []string{basePolicy, "p, alice, *, produce", "p, alice, out, consume"}
		for part := range strings.FieldsSeq(granted) {
			policy = append(policy, "p, alice, orders, consume."+part)
		}
		r.reload(strings.Join(policy, "\n"))
		for needed, errs := range consumerCalls(r, proxy) {
			for i, err := range errs {
				denied := status.Code(err) == codes.PermissionDenied
				require.Equal(t, !strings.Contains(granted, needed), denied, "call %d of %q with %q: %v", i, needed, granted, err)
			}
		}
	}
}

func TestOnlyTheLeaderRespondsForConsumers(t *testing.T) {
	r := startTopics(t, aliceAndBob)
	r.updateView(func(v *replica.View) { v.LeaderID, v.IsLeader = otherID, false })
	r.refuseWith(func(replica.Batch) error { return &replica.NotLeaderError{LeaderID: otherID, Term: 4} }) // as a real follower does
	calls := consumerCalls(r, r.proxy())
	calls["any"] = []error{call(r.alice.ListCursors(r.ctx, &logv1.ListConsumersRequest{})).err}
	for _, errs := range calls {
		for _, err := range errs {
			require.Equal(t, apierr.NotLeader{Leader: otherID, Address: "two:2", Term: 4}, reasonOf(t, err))
		}
	}
	require.Empty(t, r.log.With("audit: allowed"))
}
