package server_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// mail returns a request for records of the queue mail of the topic orders.
func mail(records, waitMs uint32) *logv1.ReceiveRequest {
	return &logv1.ReceiveRequest{Topic: "orders", Queue: "mail", MaxRecords: records, WaitMs: waitMs}
}

func (r *topicRig) setMail(s *logv1.QueueSettings) callResult[*logv1.Queue] {
	return call(r.alice.SetQueue(r.ctx, &logv1.SetQueueRequest{Topic: "orders", Queue: "mail", Settings: s, Create: true}))
}

func (r *topicRig) ack(action logv1.AckAction, receipts ...string) callResult[*logv1.AckResponse] {
	return call(r.alice.Ack(r.ctx, &logv1.AckRequest{Topic: "orders", Queue: "mail", Action: action, Receipts: receipts}))
}

func (r *topicRig) queue() *logv1.Queue {
	return call(r.root.ListQueues(r.ctx, &logv1.ListConsumersRequest{Name: "mail"})).ok(r.t).Queues[0]
}

func TestQueueLifecycle(t *testing.T) {
	r := startTopics(t, onlyOrders)
	values := []string{"a", "b", "c", "d"}
	r.fill("orders", values...)
	got := call(r.alice.Receive(r.ctx, mail(9, 0))).ok(t).Deliveries
	var receipts []string
	for i, action := range []logv1.AckAction{
		logv1.AckAction_ACK_ACTION_DONE, logv1.AckAction_ACK_ACTION_RETRY, logv1.AckAction_ACK_ACTION_GIVE_UP, logv1.AckAction_ACK_ACTION_EXTEND,
	} {
		d := got[i]
		require.Equal(t, []any{values[i], i, 1, 30_000}, []any{string(d.Record.Value), int(d.Record.Offset), int(d.Attempt), int(d.LeaseMs)})
		r.ack(action, d.Receipt).ok(t)
		receipts = append(receipts, d.Receipt)
	}
	require.Equal(t, "[ACK_RESULT_ALREADY_DONE ACK_RESULT_STALE ACK_RESULT_ALREADY_DONE ACK_RESULT_OK]",
		fmt.Sprint(r.ack(logv1.AckAction_ACK_ACTION_EXTEND, receipts...).ok(t).Results))
	q := r.queue()
	require.Equal(t, []uint64{1, 2, 1, 1}, []uint64{q.FirstOpen, q.Lag, uint64(q.InFlight), q.Dead})
	require.Equal(t, []string{"c"}, r.all("orders.dead"))
	require.EqualValues(t, 1, q.Jobs.Delayed, "a retry waits for the default backoff")

	require.Equal(t, codes.FailedPrecondition, status.Code(call(r.root.DeleteTopic(r.ctx, &logv1.DeleteTopicRequest{Topic: "orders.dead"})).err))
	call(r.alice.DeleteQueue(r.ctx, &logv1.DeleteQueueRequest{Topic: "orders", Queue: "mail"})).ok(t)
	require.IsType(t, apierr.QueueNotFound{}, r.ack(0, receipts...).refusal(t))
	set := &logv1.SetQueueRequest{Topic: "orders", Queue: "mail", Offset: proto.Uint64(3)}
	require.IsType(t, apierr.QueueNotFound{}, call(r.alice.SetQueue(r.ctx, set)).refusal(t))
	set.Create = true
	require.EqualValues(t, 3, call(r.alice.SetQueue(r.ctx, set)).ok(t).FirstOpen)
}

func TestQueueSettingsAndRequestsAreValidated(t *testing.T) {
	r, n := startTopics(t, onlyOrders), proto.Uint32
	r.fill("orders", "a")
	want := &logv1.QueueSettings{LeaseMs: n(100), MaxAttempts: n(255), MaxInFlight: n(7), ByKey: new(true), Paused: new(true)}
	want.BackoffMs, want.MaxBackoffMs, want.MaxBlocked, want.DeadAgeMs = new(uint64), proto.Uint64(3_600_000), n(250_000), proto.Uint64(30*86_400_000)
	want.RateLimit, want.RatePeriodMs, want.Cron, want.CronZone = n(100), proto.Uint64(60_000), new("0 0 29 2 *"), new("Asia/Tokyo")
	want.Unique, want.SkipOverlap, want.RateBurst = new(false), new(false), n(0)
	require.True(t, proto.Equal(want, r.setMail(want).ok(t).Settings))
	require.Len(t, r.log.With("audit: allowed", "SetQueue", "queue=mail", "paused:true"), 1)
	want.Paused = new(false)
	require.True(t, proto.Equal(want, r.setMail(&logv1.QueueSettings{Paused: want.Paused}).ok(t).Settings))
	for s, field := range map[*logv1.QueueSettings]string{
		{MaxAttempts: n(257)}: "max_attempts", {MaxAttempts: n(0)}: "max_attempts", {LeaseMs: n(math.MaxUint32)}: "lease_ms",
		{MaxInFlight: n(math.MaxUint32)}:   "max_in_flight",
		{BackoffMs: proto.Uint64(1 << 58)}: "backoff_ms", {MaxBackoffMs: proto.Uint64(1 << 58)}: "max_backoff_ms", {DeadAgeMs: proto.Uint64(1 << 58)}: "dead_age_ms",
		{RateBurst: n(math.MaxUint32)}: "rate_burst",
		{RateLimit: n(math.MaxUint32)}: "rate_limit", {RatePeriodMs: proto.Uint64(1 << 58)}: "rate_period_ms", {Cron: new("daily")}: "cron", {CronZone: new("Tokyo")}: "cron_zone",
	} {
		requireField(t, field, r.setMail(s).err)
	}
	require.EqualValues(t, 6, r.setMail(&logv1.QueueSettings{MaxInFlight: n(6)}).ok(t).Settings.GetMaxInFlight())
	requireField(t, "max_records", call(r.alice.Receive(r.ctx, mail(math.MaxUint32, 0))).err)
	requireField(t, "wait_ms", call(r.alice.Receive(r.ctx, mail(1, 300_001))).err)
	requireField(t, "action", r.ack(257, "x").err)
	requireField(t, "receipts", r.ack(0).err)
	requireField(t, "delay_ms", call(r.alice.Ack(r.ctx, &logv1.AckRequest{DelayMs: 1})).err)
}

func TestCronNeedsBothPermissions(t *testing.T) {
	r := startTopics(t, "p, alice, orders, consume\np, alice, audit, produce\n")
	for _, topic := range []string{"orders", "audit"} {
		call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: topic})).ok(t)
		for _, s := range []*logv1.QueueSettings{{Cron: new("@daily")}, {CronZone: new("Asia/Tokyo")}} {
			_, err := r.alice.SetQueue(r.ctx, &logv1.SetQueueRequest{Topic: topic, Queue: "mail", Settings: s, Create: true})
			require.Equal(t, codes.PermissionDenied, status.Code(err), topic)
		}
	}
	require.Empty(t, call(r.root.ListQueues(r.ctx, &logv1.ListConsumersRequest{})).ok(t).Queues)
	read := r.setMail(&logv1.QueueSettings{RateLimit: proto.Uint32(5)}).ok(t).Settings
	require.Zero(t, r.setMail(read).ok(t).NextTick)
}

func TestLimitsOfQueues(t *testing.T) {
	r := startWithLimits(t, onlyOrders, replica.TopicLimits{Max: 3})
	r.fill("orders", "a", "b")
	r.setMail(&logv1.QueueSettings{MaxInFlight: proto.Uint32(1)}).ok(t)
	call(r.alice.Receive(r.ctx, mail(1, 0))).ok(t)
	var full apierr.Overloaded
	require.ErrorAs(t, call(r.alice.Receive(r.ctx, mail(1, 0))).refusal(t), &full)
	require.Contains(t, full.Why, "max_in_flight")
	require.NotEmpty(t, full.Limit, "the error names a limit, because the caller caused the overload")

	r.fill("orders2", "a")
	var limit apierr.ConsumerLimit
	require.ErrorAs(t, call(r.alice.Receive(r.ctx, &logv1.ReceiveRequest{Topic: "orders2", Queue: "q"})).refusal(t), &limit)
	require.Equal(t, "max", limit.Limit)
	require.Contains(t, limit.Why, `"orders2.dead"`)
}

func TestARefusalNamesTheSettingAndItsLargestUser(t *testing.T) {
	r := startWithLimits(t, onlyOrders, replica.TopicLimits{Cursors: 5, Queues: 5})
	r.fill("orders", "a")
	for _, kind := range []string{"cursors", "queues"} {
		create := func(c logv1.TopicsClient, name string) error {
			if kind == "cursors" {
				return call(c.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders", Cursor: name})).err
			}
			return call(c.SetQueue(r.ctx, &logv1.SetQueueRequest{Topic: "orders", Queue: name, Create: true})).err
		}
		for _, name := range []string{"a", "b", "c", "d"} {
			require.NoError(t, create(r.alice, name))
		}
		var limit apierr.ConsumerLimit
		require.ErrorAs(t, call(0, create(r.alice, "e")).refusal(t), &limit)
		require.Equal(t, "share", limit.Limit)
		require.Contains(t, limit.Why, kind+".max_per_principal allows (4)")
		require.NoError(t, create(r.root, "e"))
		require.ErrorAs(t, call(0, create(r.root, "f")).refusal(t), &limit)
		require.Equal(t, "state", limit.Limit)
		require.Contains(t, limit.Why, kind+`.max allows (5), and one principal has created 4`)
		require.NotContains(t, limit.Why, "alice")
	}
	u := r.real.Topics().Usage()
	require.Equal(t, u.StateBytes, u.MaxStateBytes, "the metrics in bytes show that a quota is full")
}
