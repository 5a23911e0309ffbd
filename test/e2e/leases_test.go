package e2e_test

import (
	"maps"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// keyedQueue is a queue with by_key whose leases outlast the test. So a job that waits for a lease to expire never comes.
type keyedQueue struct {
	*client.Queue
	w        *world
	receipts map[uint64]string // the newest of each job
}

// attempts has the attempts of jobs, by offset.
type attempts map[uint64]uint32

func (w *world) clientOf(p *harness.Proxy) *client.Client {
	c, err := client.Dial(p.Addr, nil)
	require.NoError(w.t, err)
	w.t.Cleanup(func() { _ = c.Close() })
	return c
}

// newKeyedQueue creates a topic with a job for each letter of keys, and its queue.
func (w *world) newKeyedQueue(name, keys string) *keyedQueue {
	topic := w.clientOf(w.proxy).Topic(name)
	w.createTopics(name)
	q := &keyedQueue{topic.Queue(consumerName), w, map[uint64]string{}}
	_, err := q.Ensure(w.ctx, &logv1.QueueSettings{ByKey: new(true), LeaseMs: new(uint32(time.Hour.Milliseconds()))})
	require.NoError(w.t, err)
	for _, key := range []byte(keys) {
		_, err := topic.Produce(w.ctx, &logv1.Record{Key: []byte{key}})
		require.NoError(w.t, err)
	}
	return q
}

// requireDue requires that a worker gets exactly these jobs.
func (q *keyedQueue) requireDue(worker string, want attempts) {
	q.w.t.Helper()
	opt, got := client.ReceiveOptions{Worker: worker, Max: 100}, attempts{}
	if len(want) > 0 {
		opt.Wait = waitTimeout
	}
	deliveries, err := q.Receive(q.w.ctx, opt)
	require.NoError(q.w.t, err)
	for _, d := range deliveries {
		got[d.GetRecord().GetOffset()], q.receipts[d.GetRecord().GetOffset()] = d.GetAttempt(), d.GetReceipt()
	}
	require.Equal(q.w.t, want, got)
}

func (q *keyedQueue) requireOK(results []logv1.AckResult, err error) {
	q.w.t.Helper()
	require.NoError(q.w.t, err)
	require.Equal(q.w.t, []logv1.AckResult{logv1.AckResult_ACK_RESULT_OK}, slices.Compact(results))
}

// Job 0 runs through a transfer and a leader's crash. The jobs with the other key follow each other without a pause.
func (o consumerWorld) leasesOutliveLeaders() {
	q := o.newKeyedQueue("leased", "abbba")
	q.requireDue("w", attempts{0: 1, 1: 1})
	for i, changeLeader := range []func(){func() { o.elect(o.follower()) }, o.failOver} {
		running, before := uint64(i+1), maps.Clone(q.receipts)
		changeLeader()
		q.requireDue("another", attempts{})
		q.requireOK(q.Extend(o.ctx, q.receipts[running]))
		q.requireOK(q.Ack(o.ctx, q.receipts[running]))
		q.requireDue("w", attempts{0: 1})
		require.Equal(o.t, before, q.receipts)
		q.requireDue("", attempts{running + 1: 1})
	}
	q.requireOK(q.Release(o.ctx, 0, q.receipts[0]))
	q.requireOK(q.Retry(o.ctx, 0, "", q.receipts[3]))
	_, err := q.RunNow(o.ctx, 3) // ends its backoff
	require.NoError(o.t, err)
	q.requireDue("", attempts{0: 1, 3: 2})
	q.requireOK(q.Ack(o.ctx, q.receipts[0]))
	q.requireDue("", attempts{4: 1})
}
