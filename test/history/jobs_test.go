package history_test

import (
	"context"
	"testing"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/history"
)

const (
	leaseMs, backoffMs, delayMs = 20_000, 3_000, 10_000

	ackOK       = logv1.AckResult_ACK_RESULT_OK
	alreadyDone = logv1.AckResult_ACK_RESULT_ALREADY_DONE
	stale       = logv1.AckResult_ACK_RESULT_STALE
	extend      = logv1.AckAction_ACK_ACTION_EXTEND
	retry       = logv1.AckAction_ACK_ACTION_RETRY
	giveUp      = logv1.AckAction_ACK_ACTION_GIVE_UP
)

// queueScript is a script for a queue with by_key, three attempts, and two leases at a time.
type queueScript struct {
	*script
	isFaulty bool
	log      []*logv1.Record
	leases   uint64
	worker   string
}

// either returns the correct value, or the faulty one.
func either[T any](q *queueScript, correct, faulty T) T {
	if q.isFaulty {
		return faulty
	}
	return correct
}

// correctly runs a step that the faulty history lacks.
func (q *queueScript) correctly(step func()) { either(q, step, func() {})() }

// await lets the next call come after ms, or in the faulty history a millisecond earlier.
func (q *queueScript) await(ms time.Duration) {
	time.Sleep(either(q, ms, ms-1)*time.Millisecond - time.Second)
}

func (q *queueScript) jobs(answer any) logv1.JobsClient {
	return logv1.NewJobsClient(q.conn("x", answer))
}

func (q *queueScript) set() {
	_, _ = q.client("x", &logv1.Queue{Settings: &logv1.QueueSettings{
		LeaseMs: new(uint32(leaseMs)), BackoffMs: new(uint64(backoffMs)), MaxAttempts: new(uint32(3)), MaxInFlight: new(uint32(2)), ByKey: new(true),
	}}).SetQueue(q.ctx, &logv1.SetQueueRequest{Topic: "jobs", Queue: "c"})
}

func (q *queueScript) grow(key string) ([]*logv1.TopicRecords, *logv1.ProduceBatchResponse) {
	rec := &logv1.Record{Offset: uint64(len(q.log)), Key: []byte(key), Value: []byte{byte(len(q.log))}}
	q.log = append(q.log, rec)
	return []*logv1.TopicRecords{{Topic: "jobs", Records: []*logv1.Record{rec}}}, &logv1.ProduceBatchResponse{Offsets: []uint64{rec.GetOffset()}}
}

func (q *queueScript) produce(keys ...string) {
	for _, key := range keys {
		parts, resp := q.grow(key)
		_, _ = q.client("x", resp).ProduceBatch(q.ctx, &logv1.ProduceBatchRequest{Parts: parts})
	}
}

func (q *queueScript) schedule(key string) {
	parts, resp := q.grow(key)
	_, _ = q.jobs(resp).Schedule(q.ctx, &logv1.ScheduleRequest{Parts: parts, Due: &logv1.ScheduleRequest_DelayMs{DelayMs: delayMs}})
}

// take delivers a job with a new lease.
func (q *queueScript) take(offset, attempt int) (receipt string) {
	q.leases++
	m := record.Mark{
		Consumer: record.Consumer{Topic: "jobs", Name: "c", Queue: true}, Epoch: record.CheckOf(int64(offset)),
		Offset: record.Offset(offset), Attempt: uint8(attempt), Term: q.leases,
	}
	d := &logv1.Delivery{Record: q.log[offset], Receipt: m.Token(), Attempt: uint32(attempt), LeaseMs: leaseMs}
	_, _ = q.client("x", &logv1.ReceiveResponse{Deliveries: []*logv1.Delivery{d}}).Receive(q.ctx, &logv1.ReceiveRequest{Worker: q.worker})
	return d.GetReceipt()
}

// run delivers and finishes a job.
func (q *queueScript) run(offset, attempt int) { q.ack(ackOK, q.take(offset, attempt)) }

func acked(result logv1.AckResult) *logv1.AckResponse {
	return &logv1.AckResponse{Results: []logv1.AckResult{result}, LeaseMs: leaseMs}
}

func (q *queueScript) act(action logv1.AckAction, receipt string, result logv1.AckResult) {
	_, _ = q.client("x", acked(result)).Ack(q.ctx, &logv1.AckRequest{Action: action, Receipts: []string{receipt}})
}

func (q *queueScript) retry(receipt string, ms uint64) {
	_, _ = q.jobs(acked(ackOK)).Retry(q.ctx, &logv1.RetryRequest{Receipts: []string{receipt}, DelayMs: &ms})
}

func (q *queueScript) release(receipt string, ms uint64) {
	_, _ = q.jobs(acked(ackOK)).Release(q.ctx, &logv1.ReleaseRequest{Receipts: []string{receipt}, DelayMs: ms})
}

// letter adds a dead letter for job 0.
func (q *queueScript) letter() {
	_ = q.conn("x", nil).AddLetter("jobs", &logv1.Record{Headers: []*logv1.Header{
		{Key: record.HeaderDeadQueue, Value: []byte("c")}, {Key: record.HeaderDeadOffset, Value: []byte("0")},
	}})
}

func (q *queueScript) bury(receipt string) {
	q.act(giveUp, receipt, ackOK)
	q.letter()
}

var changedOne = &logv1.ChangeJobsResponse{Count: 1}

// redrive redrives the given jobs, or else all dead ones.
func (q *queueScript) redrive(offsets ...uint64) {
	_, _ = q.jobs(changedOne).Redrive(q.ctx, &logv1.RedriveJobsRequest{Topic: "jobs", Queue: "c", Offsets: offsets, AllDead: offsets == nil})
}

func (q *queueScript) cancel(answer any, offsets ...uint64) {
	_, _ = q.jobs(answer).Cancel(q.ctx, &logv1.CancelJobsRequest{Topic: "jobs", Queue: "c", Offsets: offsets})
}

func (q *queueScript) purge(before uint64) {
	_, _ = q.jobs(changedOne).Purge(q.ctx, &logv1.PurgeQueueRequest{Topic: "jobs", Queue: "c", Before: &before})
}

// checkQueueFault is faultCase.check for a queue that begins with job 0, whose key is "a".
func checkQueueFault(t *testing.T, name string, rule history.Rule, run func(*queueScript)) {
	faultCase{rule, func(p *script, fault int) {
		q := &queueScript{script: p, isFaulty: fault == 1}
		q.produce("a")
		run(q)
		l := history.Log{Node: "n", Topic: "jobs"}
		for _, rec := range q.log {
			_ = l.Add(rec)
		}
		p.AddLog(l)
	}}.check(t, name)
}

func TestLeasesAreCheckedOnceTheSettingsAreKnown(t *testing.T) {
	checkQueueFault(t, "a new leader delivers a running job", history.Leased, func(q *queueScript) {
		if either(q, false, true) {
			q.set()
		}
		q.take(0, 1)
		q.set()
		q.run(0, 1)
	})
}

func TestJobViolationsAreFound(t *testing.T) {
	for rule, cases := range jobFaults {
		for name, run := range cases {
			checkQueueFault(t, name, rule, func(q *queueScript) {
				q.set()
				run(q)
			})
		}
	}
}

var jobFaults = map[history.Rule]map[string]func(*queueScript){
	history.Early: {
		"a job comes before its delay is over": func(q *queueScript) {
			q.schedule("a")
			q.await(delayMs)
			q.run(1, 1)
			q.run(0, 1)
		},
		"a job comes before its time": func(q *queueScript) {
			parts, resp := q.grow("")
			jobs := q.jobs(resp)
			_, _ = jobs.Schedule(q.ctx, &logv1.ScheduleRequest{Parts: parts, Due: &logv1.ScheduleRequest_At{At: time.Now().Add(time.Minute).UnixNano()}})
			q.await(60_000)
			q.ack(ackOK, q.take(1, 1), q.take(0, 1))
		},
		"a redrive of dead jobs runs a scheduled one": func(q *queueScript) {
			q.schedule("")
			q.redrive(either(q, []uint64{1}, nil)...)
			q.ack(ackOK, q.take(1, 1), q.take(0, 1))
		},
		"a retry loses its delay": func(q *queueScript) {
			q.retry(q.take(0, 1), delayMs)
			q.await(delayMs)
			q.run(0, 2)
		},
		"a retry gets no backoff": func(q *queueScript) {
			q.act(retry, q.take(0, 1), ackOK)
			q.await(backoffMs)
			q.run(0, 2)
		},
		"an earlier redrive ends the delay of a release": func(q *queueScript) {
			q.redrive(0)
			q.release(q.take(0, 1), delayMs)
			q.correctly(func() { q.redrive(0) })
			q.run(0, 1)
		},
	},
	history.Leased: {
		"a lease expires early": func(q *queueScript) {
			q.take(0, 1)
			q.await(leaseMs)
			q.run(0, 2)
		},
		"an extension is forgotten": func(q *queueScript) {
			q.act(extend, q.take(0, 1), ackOK)
			q.await(leaseMs)
			q.run(0, 1)
		},
		"an expired lease is extended after the next one began": func(q *queueScript) {
			receipt := q.take(0, 1)
			time.Sleep(time.Minute)
			q.take(0, 2)
			q.act(extend, receipt, either(q, stale, ackOK))
			q.ack(ackOK, receipt)
		},
		"two workers share a lease": func(q *queueScript) {
			q.worker = "v"
			q.take(0, 1)
			q.worker, q.leases = either(q, "v", "w"), 0
			q.run(0, 1)
		},
		"a receipt is stale until the next leader": func(q *queueScript) {
			receipt := q.take(0, 1)
			q.await(leaseMs)
			q.act(extend, receipt, stale)
			q.act(extend, receipt, ackOK)
			q.ack(ackOK, receipt)
		},
		"a live receipt is stale": func(q *queueScript) {
			receipt := q.take(0, 1)
			q.correctly(func() { q.cancel(changedOne, 0) })
			q.act(extend, receipt, stale)
			q.ack(alreadyDone, receipt)
		},
	},
	history.Attempts: {
		"a release costs an attempt": func(q *queueScript) {
			q.release(q.take(0, 1), 0)
			q.run(0, either(q, 1, 2))
		},
		"an attempt is gone before a lost delivery can have expired": func(q *queueScript) {
			q.retry(q.take(0, 1), 0)
			q.await(leaseMs)
			q.run(0, 3)
		},
		"running a retry now resets its attempts": func(q *queueScript) {
			q.retry(q.take(0, 1), delayMs)
			q.redrive(0)
			q.run(0, either(q, 2, 1))
		},
		"a redriven job keeps its failures": func(q *queueScript) {
			q.bury(q.take(0, 1))
			q.redrive()
			q.run(0, either(q, 1, 2))
		},
		"a job outlives its last lease": func(q *queueScript) {
			q.take(0, 3)
			time.Sleep(time.Minute)
			q.run(0, either(q, 3, 4))
		},
	},
	history.Dead: {
		"a dead job comes back": func(q *queueScript) {
			q.bury(q.take(0, 1))
			q.correctly(func() { q.redrive(0) })
			q.run(0, 1)
		},
		"the last failure leaves no letter": func(q *queueScript) {
			q.retry(q.take(0, 3), 0)
			q.correctly(q.letter)
			q.cancel(changedOne, 0)
		},
	},
	history.Skipped: {
		"a scheduled job is lost": func(q *queueScript) {
			q.schedule("")
			q.run(0, 1)
			time.Sleep(time.Minute)
			q.correctly(func() { q.run(1, 1) })
		},
		"a delayed job is lost": func(q *queueScript) {
			q.retry(q.take(0, 1), delayMs)
			q.correctly(func() { q.cancel(changedOne, 0) })
		},
		"a redriven job is lost": func(q *queueScript) {
			q.bury(q.take(0, 1))
			q.redrive(0)
			q.correctly(func() { q.bury(q.take(0, 1)) })
		},
		"a purge takes a job too many": func(q *queueScript) {
			q.produce("")
			q.purge(either[uint64](q, 2, 1))
		},
	},
	history.Redelivered: {
		"a cancelled job runs": func(q *queueScript) {
			q.cancel(either[any](q, context.DeadlineExceeded, changedOne), 0)
			q.run(0, 1)
		},
		"a purged job runs": func(q *queueScript) {
			q.correctly(func() { q.bury(q.take(0, 1)) })
			q.purge(1)
			q.redrive(0)
			q.run(0, 1)
		},
		"a redrive revives a finished job": func(q *queueScript) {
			receipt := q.take(0, 1)
			q.bury(receipt)
			q.ack(either(q, alreadyDone, ackOK), receipt)
			q.redrive(0)
			q.run(0, 1)
		},
	},
	history.Stranger: {
		"a redrive appends the job again": func(q *queueScript) {
			q.bury(q.take(0, 1))
			q.redrive()
			if q.isFaulty {
				q.grow("a")
			}
			q.run(either(q, 0, 1), 1)
		},
	},
	history.KeyOrder: {
		"a job overtakes another": func(q *queueScript) {
			q.produce(either(q, "b", "a"))
			q.run(1, 1)
			q.run(0, 1)
		},
		"a retry frees its key": func(q *queueScript) {
			q.produce("a")
			q.retry(q.take(0, either(q, 3, 1)), 0)
			q.correctly(q.letter)
			q.run(1, 1)
			q.cancel(changedOne, 0)
		},
		"a scheduled job ignores its key": func(q *queueScript) {
			q.schedule(either(q, "b", "a"))
			time.Sleep(time.Minute)
			q.ack(ackOK, q.take(0, 1), q.take(1, 1))
		},
		"a redriven job ignores its key": func(q *queueScript) {
			q.produce(either(q, "b", "a"))
			q.bury(q.take(0, 1))
			q.redrive(0)
			q.ack(ackOK, q.take(1, 1), q.take(0, 1))
		},
	},
	history.InFlight: {
		"a third lease": func(q *queueScript) {
			q.produce("", "")
			receipt := q.take(0, 1)
			q.correctly(func() { q.retry(receipt, delayMs) })
			q.ack(ackOK, receipt, q.take(1, 1), q.take(2, 1))
		},
	},
}
