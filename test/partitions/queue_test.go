package partitions

import (
	"maps"
	"slices"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func (w *world) queueOf(tw *twin) *client.Queue { return w.client.Topic(tw.jobTopic()).Queue("work") }

func (w *world) createQueues() {
	w.logf("create the queues")
	for _, tw := range w.twins {
		_, err := w.queueOf(tw).Ensure(w.ctx, &logv1.QueueSettings{
			ByKey: new(true), LeaseMs: new(uint32(time.Hour.Milliseconds())), MaxAttempts: new(uint32(255)), MaxBackoffMs: new(uint64(1)),
		})
		require.NoError(w.t, err)
	}
	w.hasQueues = true
}

// work leases all that the queues offer. It then finishes some jobs, retries some, and keeps the others for later steps.
func (w *world) work() {
	if !w.hasQueues {
		return
	}
	w.endTransaction()
	var done, retried []string
	for _, key := range slices.Sorted(maps.Keys(w.model.jobs)) {
		switch w.rand.IntN(5) {
		case 0:
		case 1:
			retried = append(retried, key)
		default:
			done = append(done, key)
		}
	}
	w.logf("lease all jobs, finish those of %v, and retry those of %v", done, retried)
	for _, tw := range w.twins {
		w.leaseAll(tw)
		w.settle(tw, done, func(receipts []string) ([]logv1.AckResult, error) { return w.queueOf(tw).Ack(w.ctx, receipts...) })
		w.settle(tw, retried, func(receipts []string) ([]logv1.AckResult, error) {
			return w.queueOf(tw).Retry(w.ctx, 0, "again", receipts...)
		})
	}
	for _, key := range done {
		w.model.jobs[key] = w.model.jobs[key][1:]
		if len(w.model.jobs[key]) == 0 {
			delete(w.model.jobs, key)
		}
	}
}

// leaseAll requires that the queue leases the oldest unfinished job of each key, and nothing else.
func (w *world) leaseAll(tw *twin) {
	for len(tw.receipts) < len(w.model.jobs) {
		got := w.lease(tw, patience)
		require.NotZero(w.t, got, "%s has leased only the keys %v of %v", tw.name, slices.Sorted(maps.Keys(tw.receipts)), w.model.jobs)
	}
	w.lease(tw, 0) // all keys are busy, so any job fails the test
}

func (w *world) lease(tw *twin, wait time.Duration) (count int) {
	deliveries, err := w.queueOf(tw).Receive(w.ctx, client.ReceiveOptions{Max: 4, Wait: wait})
	require.NoError(w.t, err, tw.name)
	for _, d := range deliveries {
		job := writeOf(d.GetRecord())
		unfinished := w.model.jobs[job.key]
		require.NotContains(w.t, tw.receipts, job.key, "%s has leased %v beside another of %v", tw.name, job, unfinished)
		require.Zero(w.t, slices.Index(unfinished, job.value), "%s has leased %v, which is not the oldest of %v", tw.name, job, unfinished)
		tw.receipts[job.key] = d.GetReceipt()
	}
	return len(deliveries)
}

// settle ends the leases of the keys with one call.
func (w *world) settle(tw *twin, keys []string, call func(receipts []string) ([]logv1.AckResult, error)) {
	if len(keys) == 0 {
		return
	}
	var receipts []string
	for _, key := range keys {
		receipts = append(receipts, tw.receipts[key])
		delete(tw.receipts, key)
	}
	results, err := call(receipts)
	require.NoError(w.t, err, tw.name)
	require.Equal(w.t, slices.Repeat([]logv1.AckResult{logv1.AckResult_ACK_RESULT_OK}, len(keys)), results, tw.name)
}

func (w *world) drainQueues() {
	for len(w.model.jobs) > 0 {
		w.work()
	}
	for _, tw := range w.twins {
		w.leaseAll(tw)
	}
}
