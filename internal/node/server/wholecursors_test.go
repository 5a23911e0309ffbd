package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// KF10
func TestACursorAtTheEndMissesNoRecordOfANewPartition(t *testing.T) {
	r := startIdle(t)
	grow := func(count uint32) {
		call(r.root.SetTopic(r.ctx, &logv1.SetTopicRequest{Topic: "orders", Partitions: &count})).ok(t)
	}
	r.fill("orders", "old")
	r.rewind(1).ok(t)
	idle := call(r.alice.Consume(r.ctx, billing(""))).ok(t)
	waiting := make(chan callResult[*logv1.ConsumeResponse], 1)
	go func() {
		req := billing(idle.Done)
		req.WaitMs = longestWaitMs
		waiting <- call(r.alice.Consume(r.ctx, req))
	}()
	grow(2)
	r.fill("orders:1", "new")
	got := (<-waiting).ok(t)
	require.Equal(t, "new", string(got.Record.Value))
	require.EqualValues(t, 1, got.GetPartition())
	r.commit(got.Done).ok(t)
	r.commit(idle.Done).ok(t)
	requireField(t, "done", call(r.alice.Commit(r.ctx, &logv1.CommitRequest{Topic: "orders:0", Cursor: "billing", Done: got.Done})).err)
	requireField(t, "done", call(r.alice.Consume(r.ctx, billing("other:1~billing~1~1~c"))).err)

	// The cursor learns of records that came and went while its consumer was away.
	grow(3)
	r.fill("orders:2", "a", "b")
	call(r.root.TrimTopic(r.ctx, &logv1.TrimTopicRequest{Topic: "orders:2", Before: 2})).ok(t)
	got = call(r.alice.Consume(r.ctx, billing(got.Done))).ok(t)
	require.EqualValues(t, 2, got.Skipped)
	require.Zero(t, call(r.alice.Consume(r.ctx, billing(got.Done))).ok(t).Skipped)

	call(r.root.DeleteTopic(r.ctx, &logv1.DeleteTopicRequest{Topic: "orders"})).ok(t)
	call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders"})).ok(t)
	require.IsType(t, apierr.CursorMoved{}, call(r.alice.Consume(r.ctx, billing(got.Done))).refusal(t))
}
