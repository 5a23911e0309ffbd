package server_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func (r *topicRig) jobsOf(name string) logv1.JobsClient {
	return logv1.NewJobsClient(r.dial(tlsconf.RoleClient, name))
}

// inHours schedules a part, which is as in batchOf.
func inHours(hours uint64, part ...string) *logv1.ScheduleRequest {
	return &logv1.ScheduleRequest{Parts: batchOf(part).Parts, Due: &logv1.ScheduleRequest_DelayMs{DelayMs: hours * 3_600_000}}
}

func TestOnlyAValidScheduleAddsAJob(t *testing.T) {
	t.Parallel()
	r := startReplicaRig(t, onlyOrders, func(c *replica.Config) { c.TopicLimits.NoCreate = true }, func(c *server.Config) {
		c.Retention = func() *nodev1.Retention { return &nodev1.Retention{AgeNanos: int64(2 * time.Hour)} }
	})
	call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders", RetainSeconds: 5 * 3600})).ok(t)
	r.setMail(nil).ok(t)
	alice := r.jobsOf("alice")
	crowded := inHours(1, append([]string{"orders"}, make([]string, record.MaxProduceBatch/record.Overhead)...)...)
	for req, want := range map[*logv1.ScheduleRequest]string{
		inHours(1, "audit", "x"): "PermissionDenied", inHours(1, "orders"): "at least one record", inHours(1, "orders2", "x"): "topics.create",
		inHours(367*24, "orders", "x"): "366 days", inHours(5, "orders", "x"): "only 5h", crowded: "split the batch",
	} {
		require.ErrorContains(t, call(alice.Schedule(r.ctx, req)).err, want)
	}
	require.Empty(t, r.all("orders"))

	call(alice.Schedule(r.ctx, inHours(4, "orders", strings.Repeat("x", record.MaxBytes-4)))).ok(t)
	require.EqualValues(t, 1, r.queue().Jobs.Scheduled)
	require.NotNil(t, r.queue().FirstTrackedLetter)
}

func TestScheduleFinishesItsInputOnce(t *testing.T) {
	r := startTopics(t, onlyOrders)
	r.fill("orders", "a")
	alice, req := r.jobsOf("alice"), inHours(1, "orders", "again")
	req.Done = call(r.alice.Receive(r.ctx, mail(1, 0))).ok(t).Deliveries[0].Receipt
	for _, key := range []string{record.MetadataRequestID, record.MetadataRawRequestID} {
		require.Equal(t, []uint64{1}, call(alice.Schedule(metadata.AppendToOutgoingContext(r.ctx, key, "id"), req)).ok(t).Offsets)
	}
	require.IsType(t, apierr.AlreadyDone{}, call(alice.Schedule(r.ctx, req)).refusal(t))
	require.Equal(t, []string{"a", "again"}, r.all("orders"))
	require.Empty(t, call(r.alice.Receive(r.ctx, mail(1, 0))).ok(t).Deliveries)
}

func TestTheJobLimitNamesAQueueThatTheCallerMaySee(t *testing.T) {
	r := startWithLimits(t, onlyOrders+"p, bob, other, produce\n", replica.TopicLimits{Jobs: 10})
	alice := r.jobsOf("alice")
	call(alice.Schedule(r.ctx, inHours(0, "orders", "due now"))).ok(t)
	r.fill("other", "a")
	for _, topic := range []string{"orders", "other"} {
		call(r.root.SetQueue(r.ctx, &logv1.SetQueueRequest{Topic: topic, Queue: "mail", Create: true, Offset: new(uint64(1))})).ok(t)
	}
	call(alice.Schedule(r.ctx, inHours(1, "orders", "1", "2", "3", "4", "5", "6", "7"))).ok(t)
	var limit apierr.ConsumerLimit
	require.ErrorAs(t, call(alice.Schedule(r.ctx, inHours(1, "orders", "8", "9"))).refusal(t), &limit)
	require.Equal(t, apierr.LimitJobs, limit.Limit)
	require.Regexp(t, `queues.max_jobs \(10\), and .*mail.*orders.* has 7; .*raise`, limit.Why)
	require.ErrorContains(t, call(r.jobsOf("bob").Schedule(r.ctx, inHours(1, "other", "8", "9"))).err, "the largest queue has 7")
}

func TestCallsOnJobsNeedTheirPermissionAndChangesAreAudited(t *testing.T) {
	r := startTopics(t, onlyOrders+"p, receive, orders, consume.receive\np, ack, orders, consume.ack\np, manage, orders, consume.manage\np, bob, other, consume\n")
	r.fill("orders", "a")
	receipts := []string{call(r.alice.Receive(r.ctx, mail(1, 0))).ok(t).Deliveries[0].Receipt}
	for _, name := range []string{"bob", "receive", "ack", "manage"} {
		c := r.jobsOf(name)
		for permitted, errs := range map[string][]error{
			"receive": {
				call(c.Get(r.ctx, &logv1.GetJobRequest{Topic: "orders", Queue: "mail"})).err,
				call(c.List(r.ctx, &logv1.ListJobsRequest{Topic: "orders", Queue: "mail"})).err,
			},
			"ack": {
				call(c.Release(r.ctx, &logv1.ReleaseRequest{Topic: "orders", Queue: "mail", Receipts: receipts})).err,
				call(c.Retry(r.ctx, &logv1.RetryRequest{Topic: "orders", Queue: "mail", Receipts: receipts})).err,
			},
			"manage": {
				call(c.Rewind(r.ctx, &logv1.RewindQueueRequest{Topic: "orders", Queue: "mail"})).err,
				call(c.Cancel(r.ctx, &logv1.CancelJobsRequest{Topic: "orders", Queue: "mail", Offsets: []uint64{0}})).err,
				call(c.Redrive(r.ctx, &logv1.RedriveJobsRequest{Topic: "orders", Queue: "mail", AllDead: true})).err,
				call(c.Purge(r.ctx, &logv1.PurgeQueueRequest{Topic: "orders", Queue: "mail"})).err,
			},
		} {
			for _, err := range errs {
				if name == permitted {
					require.NoError(t, err)
				} else {
					require.Equal(t, codes.PermissionDenied, status.Code(err))
				}
			}
		}
	}
	require.Len(t, r.log.With("audit: allowed", "log.v1.Jobs/", "queue=mail"), 4)
}
