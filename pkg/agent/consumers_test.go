package agent_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestTheOperatorSeesCursorsAndQueues(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	o := w.operate(w.config("n1", 1))
	o.waitUntil("ready", isReady)
	o.awaitPage("/metrics", `\nlogd_consumers{kind="queue"} 0\n`)
	ok := func(_ any, err error) {
		t.Helper()
		require.NoError(t, err)
	}
	o.write("orders", 5, 1)
	o.clockSkew.Store(int64(time.Hour))
	ok(o.client.RewindCursor(o.ctx, &logv1.RewindCursorRequest{Topic: "orders", Cursor: "billing", Offset: 2}))
	settings := &logv1.QueueSettings{LeaseMs: new(uint32(3600_000))}
	ok(o.client.SetQueue(o.ctx, &logv1.SetQueueRequest{Topic: "orders", Queue: "mail", Create: true, Settings: settings}))
	got, err := o.client.Receive(o.ctx, &logv1.ReceiveRequest{Topic: "orders", Queue: "mail", MaxRecords: 3})
	require.NoError(t, err)
	ok(o.client.Ack(o.ctx, &logv1.AckRequest{
		Topic: "orders", Queue: "mail", Receipts: []string{got.GetDeliveries()[0].GetReceipt()}, Action: logv1.AckAction_ACK_ACTION_GIVE_UP,
	}))
	waited := make(chan error, 1)
	go func() {
		_, err := o.client.Receive(o.ctx, &logv1.ReceiveRequest{Topic: "default", Queue: "idle", WaitMs: 300_000})
		waited <- err
	}()

	const billing, mail = `{consumer="billing",kind="cursor",topic="orders"} `, `{consumer="mail",kind="queue",topic="orders"} `
	o.awaitPage("/metrics", `_lag_records`+billing+`3\n`, `_lag_seconds`+billing+`3[67]\d\d\b`, `_in_flight_records`+mail+`2\n`,
		`_dead_letters_total`+mail+`1\n`, `_timestamp_seconds`+mail+`[1-9]`, `_waiting_receivers{consumer="idle".*} 1\n`,
		`\nlogd_consumers_lag_records 7\n`, `\nlogd_consumers_max_lag_records 4\n`, `\nlogd_consumers_dead_letters 1\n`)
	o.awaitPage("/", `data-key="orders queue mail".*>4<.*>1h\w+ \(behind\)<.*>2<.*>0<.*>1<.*>0<`, `(?s)orders cursor billing.*default queue idle`)
	o.write("default", 1, 1)
	require.NoError(t, <-waited)

	ok(o.admin.DeleteTopic(o.ctx, &logv1.DeleteTopicRequest{Topic: "orders"}))
	o.awaitPage("/metrics", `\nlogd_consumers{kind="queue"} 1\n`)
	require.NotContains(t, o.get("/metrics"), `topic="orders"`)
}

func TestScheduledJobsCountAgainstTheQuotaButAreNotLate(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 1)
	c.Queues.MaxJobs = 100
	o := w.operate(c)
	o.waitUntil("ready", isReady)
	_, err := o.client.SetQueue(o.ctx, &logv1.SetQueueRequest{Topic: "default", Queue: "mail", Create: true})
	require.NoError(t, err)
	jobs := logv1.NewJobsClient(w.dial(o.node, tlsconf.RoleClient))
	schedule := func(n int) error {
		_, err := jobs.Schedule(o.ctx, &logv1.ScheduleRequest{
			Parts: []*logv1.TopicRecords{{Topic: "default", Records: slices.Repeat([]*logv1.Record{{}}, n)}}, Due: &logv1.ScheduleRequest_DelayMs{DelayMs: 7200_000},
		})
		return err
	}
	require.NoError(t, schedule(64))
	require.ErrorContains(t, schedule(17), "queues.max_jobs")
	o.clockSkew.Store(int64(time.Hour))
	o.awaitPage("/api/status", `track 64 unfinished jobs, and scheduling stops at 80.*mail.* has 64`)
	o.awaitPage("/", `data-key="jobs".*>64<.*>100<.*mail.* has 64`, `data-key="default queue mail".*>64<.*>0s<.*>0<.*>64<`)
	o.awaitPage("/metrics", `\nlogd_quota_used{kind="jobs"} 64\n`, `\nlogd_consumers_max_lag_seconds 0\n`, `\nlogd_consumers_jobs{state="ready"} 0\n`,
		`\nlogd_consumer_jobs{consumer="mail",kind="queue",state="scheduled",topic="default"} 64\n`)

	o.clockSkew.Store(int64(3 * time.Hour))
	o.cfg.Queues.MaxJobs = 200
	o.reload()
	o.awaitPage("/metrics", `\nlogd_quota_limit{kind="jobs"} 200\n`, `\nlogd_consumers_max_lag_seconds 3[67]\d\d\b`)
	require.NoError(t, schedule(17))
}

func TestAQueueWithoutWorkersLosesJobsLoudly(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	o := w.operate(w.config("n1", 1))
	o.waitUntil("ready", isReady)
	o.write("orders", 3, 1)
	_, err := o.client.SetQueue(o.ctx, &logv1.SetQueueRequest{Topic: "orders", Queue: "mail", Create: true})
	require.NoError(t, err)
	o.clockSkew.Store(int64(2 * time.Hour))
	_, err = o.admin.SetTopic(o.ctx, &logv1.SetTopicRequest{Topic: "orders", RetainSeconds: new(uint64(3600))})
	require.NoError(t, err)
	o.awaitPage("/metrics", `_last_lost_job_timestamp_seconds{consumer="mail".*} [1-9]`)
	require.Len(t, o.log.With(`queue "mail" of topic "orders" has lost 3 unfinished jobs`), 1)

	_, err = o.client.Receive(o.ctx, &logv1.ReceiveRequest{Topic: "orders", Queue: "later"}) // it never had these jobs
	require.NoError(t, err)
	o.awaitPage("/metrics", `\nlogd_consumers{kind="queue"} 2\n`, `\nlogd_consumers_lost_jobs 3\n`)
	o.awaitPage("/", `>Lost<`, `data-key="orders queue mail".*warn.*>3<`)
}

func TestImplicitQueuesFollowAReload(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 1)
	c.Queues.Create = new(false)
	o := w.operate(c)
	o.waitUntil("ready", isReady)
	receive := func(queue string) error {
		_, err := o.client.Receive(o.ctx, &logv1.ReceiveRequest{Topic: "default", Queue: queue})
		return err
	}
	_, err := o.client.SetQueue(o.ctx, &logv1.SetQueueRequest{Topic: "default", Queue: "mail", Create: true})
	require.NoError(t, err)
	require.NoError(t, receive("mail"))
	require.ErrorContains(t, receive("other"), `queue "other" of topic "default" does not exist`)
	o.cfg.Queues.Create = nil
	o.reload()
	require.NoError(t, receive("other"))
}
