package e2e_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history"
)

const (
	tasksTopic = "tasks"
	taskLeases = 4 // max_in_flight of its queues, which have one worker more
)

// taskQueue is a queue of tasksTopic.
type taskQueue struct {
	name     string
	lease    time.Duration
	byKey    bool
	isPurged bool // a purge would hide the jobs that the other queues lose
}

var taskQueues = []taskQueue{
	{name: "keyed", lease: 500 * time.Millisecond, byKey: true},
	{name: "slow", lease: 5 * time.Second}, // its leases outlast a failover
	{name: "purged", lease: shortLease, byKey: true, isPurged: true},
}

// withFewJobs sets a limit that a taskLoad reaches.
func withFewJobs(o *harness.Options) { o.NodeConfig += "queues { max_jobs = 30 }\n" }

// taskLoad is a producer, workers and an operator that use every call for jobs, on queues with tiny limits.
type taskLoad struct {
	c      *workload
	conn   *history.Conn
	topics logv1.TopicsClient
	jobs   logv1.JobsClient

	isDraining    atomic.Bool // workers finish every job, and the other clients stop
	others        sync.WaitGroup
	sent, refused int // only the producer uses them
	taken         atomic.Uint64
}

// startTasks starts a taskLoad. It calls Topics through the first proxy, and Jobs through the given one.
func (c *workload) startTasks(forJobs *harness.Proxy) *taskLoad {
	l := &taskLoad{c: c, conn: c.w.recordedConn(c.recorder, "jobs of tasks", forJobs, appPrincipal)}
	l.topics, l.jobs = logv1.NewTopicsClient(c.w.recordedConn(c.recorder, tasksTopic, c.w.proxy, appPrincipal)), logv1.NewJobsClient(l.conn)
	c.extraTopics = append(c.extraTopics, tasksTopic)
	c.w.createTopics(tasksTopic, tasksTopic+record.DeadSuffix)
	l.createQueues()
	for _, q := range taskQueues {
		for i := range taskLeases + 1 {
			c.wg.Go(func() {
				for !c.isStopped() {
					l.report(l.work(q, []string{"", fmt.Sprint(i)}[i%2]))
				}
			})
		}
	}
	for _, step := range []func() error{l.produce, l.operate} {
		l.others.Go(func() {
			for !c.isStopped() && !l.isDraining.Load() {
				l.report(step())
				harness.Sleep(c.ctx, rand.N(300*time.Millisecond))
			}
		})
	}
	c.wg.Go(l.others.Wait)
	return l
}

func (l *taskLoad) createQueues() {
	for _, q := range taskQueues {
		s := &logv1.QueueSettings{
			LeaseMs: new(uint32(q.lease.Milliseconds())), ByKey: &q.byKey, MaxAttempts: new(uint32(3)), MaxInFlight: new(uint32(taskLeases)),
			BackoffMs: new(uint64(50)), MaxBlocked: new(uint32(3)),
		}
		resp, err := logv1.NewTopicsClient(l.conn).SetQueue(l.c.ctx, &logv1.SetQueueRequest{Topic: tasksTopic, Queue: q.name, Create: true, Settings: s})
		require.NoError(l.c.w.t, err)
		require.NotNil(l.c.w.t, resp.FirstTrackedLetter)
	}
}

// report fails the workload, unless err is nil or names a limit.
func (l *taskLoad) report(err error) {
	if ignoreJobLimit(err) != nil && !l.c.isStopped() {
		l.c.fail(fmt.Errorf("%s: %w", tasksTopic, err))
	}
}

// ignoreJobLimit drops the refusals at queues.max_jobs, max_in_flight and max_blocked.
func ignoreJobLimit(err error) error {
	if info, _ := apierr.From(err); info.Metadata[apierr.KeyLimit] == apierr.LimitJobs || info.Metadata[apierr.KeyLimit] == "consumers" {
		return nil
	}
	return err
}

// more waits until the workers have got more jobs.
func (l *taskLoad) more() {
	want := l.taken.Load() + 50
	l.c.w.until("the workers get jobs", func() error {
		if taken := l.taken.Load(); taken < want && !l.c.isStopped() {
			return fmt.Errorf("%d of %d deliveries", taken, want)
		}
		return nil
	})
}

// drain waits until each job is finished or dead, and records the dead letters.
func (l *taskLoad) drain() {
	l.more()
	l.isDraining.Store(true)
	l.others.Wait()
	o, dead := consumerWorld{l.c.w, l.topics}, tasksTopic+record.DeadSuffix
	o.until("the workers have finished", func() error {
		if l.c.isStopped() {
			return nil
		}
		return o.checkNoLag(tasksTopic, len(taskQueues))
	})
	letters, err := o.ReadTopic(o.ctx, o.leader(), dead, o.topicNextOffset("client", dead))
	require.NoError(o.t, err)
	for _, letter := range letters {
		require.NoError(o.t, l.conn.AddLetter(tasksTopic, letter))
	}
	o.t.Logf("%d jobs, %d refused, %d deliveries, %d dead letters", l.sent, l.refused, l.taken.Load(), len(letters))
}

func (l *taskLoad) produce() (err error) {
	l.sent++
	rec := numberedRequest(600, l.sent).GetRecord()
	rec.Key = []byte(oneOf("", "hot", "hot", "a", "b", "c"))
	ctx := metadata.AppendToOutgoingContext(l.c.ctx, "logd-request-id", fmt.Sprint(tasksTopic, l.sent))
	parts, delay := []*logv1.TopicRecords{{Topic: tasksTopic, Records: []*logv1.Record{rec}}}, rand.N(4*time.Second)
	switch {
	case rand.IntN(2) == 0:
		_, err = l.topics.ProduceBatch(ctx, &logv1.ProduceBatchRequest{Parts: parts})
	case rand.IntN(2) == 0:
		_, err = l.jobs.Schedule(ctx, &logv1.ScheduleRequest{Parts: parts, Due: &logv1.ScheduleRequest_At{At: time.Now().Add(delay).UnixNano()}})
	default:
		_, err = l.jobs.Schedule(ctx, &logv1.ScheduleRequest{Parts: parts, Due: &logv1.ScheduleRequest_DelayMs{DelayMs: uint64(delay.Milliseconds())}})
	}
	if err != nil {
		l.refused++
		return err
	}
	l.c.appended.Add(1)
	return nil
}

func oneOf[T any](choices ...T) T { return choices[rand.IntN(len(choices))] }

// operate changes a job in any state.
func (l *taskLoad) operate() error {
	ctx, q := l.c.ctx, oneOf(taskQueues...)
	list, err := l.jobs.List(ctx, &logv1.ListJobsRequest{Topic: tasksTopic, Queue: q.name, Limit: 20})
	if len(list.GetJobs()) == 0 {
		return err
	}
	switch offset, n := oneOf(list.GetJobs()...).GetOffset(), rand.IntN(6); {
	case n == 0:
		_, err = l.jobs.Cancel(ctx, &logv1.CancelJobsRequest{Topic: tasksTopic, Queue: q.name, Offsets: []uint64{offset}})
	case n == 1:
		_, err = l.jobs.Redrive(ctx, &logv1.RedriveJobsRequest{Topic: tasksTopic, Queue: q.name, AllDead: true})
	case n <= 3 && q.isPurged:
		_, err = l.jobs.Purge(ctx, &logv1.PurgeQueueRequest{Topic: tasksTopic, Queue: q.name, Before: &offset})
	default:
		_, err = l.jobs.Redrive(ctx, &logv1.RedriveJobsRequest{Topic: tasksTopic, Queue: q.name, Offsets: []uint64{offset}})
	}
	return ignoreReason(apierr.ReasonOutcomeUnknown, err) // a proxy retries only idempotent calls
}

// work handles the jobs of one Receive, and those that come with its acks. The Receive is short, since the checker counts a
// lease from the start of its call.
func (l *taskLoad) work(q taskQueue, worker string) error {
	resp, err := l.topics.Receive(l.c.stopCtx, &logv1.ReceiveRequest{Topic: tasksTopic, Queue: q.name, Worker: worker, Process: worker, MaxRecords: 2, WaitMs: 300})
	for held := resp.GetDeliveries(); len(held) > 0 && err == nil; held = held[1:] {
		l.taken.Add(1)
		ack := &logv1.AckRequest{Topic: tasksTopic, Queue: q.name, Receipts: []string{held[0].GetReceipt()}}
		if len(held) == 1 {
			ack.NextRecords, ack.Worker, ack.Process = rand.Uint32N(2), worker, worker
		}
		var acked *logv1.AckResponse
		acked, err = l.handle(l.c.ctx, q, ack)
		held = append(held, acked.GetDeliveries()...)
	}
	return err
}

// handle runs a job. It sends the given ack, or ends the attempt in another way.
func (l *taskLoad) handle(ctx context.Context, q taskQueue, done *logv1.AckRequest) (*logv1.AckResponse, error) {
	receipts, delay := done.GetReceipts(), oneOf(0, rand.Uint64N(800))
	ack := func(action logv1.AckAction, delay uint64) (*logv1.AckResponse, error) {
		return l.topics.Ack(ctx, &logv1.AckRequest{Topic: tasksTopic, Queue: q.name, Receipts: receipts, Action: action, DelayMs: uint32(delay)})
	}
	for !l.isDraining.Load() && rand.IntN(4) == 0 {
		harness.Sleep(ctx, rand.N(min(q.lease, time.Second)))
		if _, err := ack(logv1.AckAction_ACK_ACTION_EXTEND, 0); err != nil {
			return nil, err
		}
	}
	switch n := rand.IntN(20); {
	case l.isDraining.Load():
	case n == 0 && q.lease < time.Second:
		return nil, nil // as if the worker had died
	case n <= 1:
		return ack(logv1.AckAction_ACK_ACTION_GIVE_UP, 0)
	case n <= 3:
		return ack(logv1.AckAction_ACK_ACTION_RETRY, delay)
	case n <= 5:
		return l.jobs.Retry(ctx, &logv1.RetryRequest{Topic: tasksTopic, Queue: q.name, Receipts: receipts, DelayMs: oneOf(nil, &delay)})
	case n <= 8:
		return l.jobs.Release(ctx, &logv1.ReleaseRequest{Topic: tasksTopic, Queue: q.name, Receipts: receipts, DelayMs: delay})
	}
	return l.topics.Ack(ctx, done)
}
