package handlers

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

const poison = `{"order": -1, "poison": true}`

// orders produces the jobs of a test, and checks their outputs.
type orders struct {
	t      *testing.T
	client *client.Client
	queue  *client.Queue
	count  int // of good jobs, which are numbered from 0; the load owns it while it runs
}

func newOrders(t *testing.T, c *client.Client) *orders {
	return &orders{t: t, client: c, queue: c.Topic("orders").Queue("billing")}
}

// produce appends each value exactly once, also while the leader changes.
func (o *orders) produce(values ...string) error {
	var records []*logv1.Record
	for _, v := range values {
		records = append(records, &logv1.Record{Value: []byte(v)})
	}
	id := rand.Text()
	return harness.Within(o.t.Context(), patience, "a produce", func() error {
		_, err := o.client.ProduceBatch(o.t.Context(), id, o.client.Topic("orders").Part(records...))
		return err
	})
}

// add produces n good jobs.
func (o *orders) add(n int) error {
	var values []string
	for range n {
		values = append(values, fmt.Sprintf(`{"order": %d}`, o.count))
		o.count++
	}
	return o.produce(values...)
}

// load keeps a backlog of good jobs, so that each fault meets running ones.
func (o *orders) load() (stop func()) {
	const backlog = 200
	require.NoError(o.t, o.add(backlog))
	ctx, cancel := context.WithCancel(o.t.Context())
	var producer sync.WaitGroup
	producer.Go(func() {
		isShort := func() error {
			q, err := o.queue.Describe(ctx)
			if err == nil && q.GetLag() >= backlog {
				err = fmt.Errorf("%d jobs wait", q.GetLag())
			}
			return err
		}
		for harness.Until(ctx, isShort) == nil {
			if err := o.add(backlog); o.t.Context().Err() != nil || !assert.NoError(o.t, err) {
				return
			}
		}
	})
	stop = func() {
		cancel()
		producer.Wait()
	}
	o.t.Cleanup(stop)
	return stop
}

// awaitQueue waits until the queue is in a state.
func (o *orders) awaitQueue(what string, isReached func(*logv1.Queue) bool) {
	o.t.Helper()
	await(o.t, what, func() error {
		q, err := o.queue.Describe(o.t.Context())
		if err == nil && !isReached(q) {
			err = fmt.Errorf("the queue: %v", q)
		}
		return err
	})
}

// check waits for the end of all jobs. Each good one must have exactly one output. It returns the dead jobs.
func (o *orders) check() (dead []*logv1.Job) {
	t := o.t
	t.Helper()
	o.awaitQueue("the end of all jobs", func(q *logv1.Queue) bool { return q.GetLag() == 0 })
	for job, err := range o.queue.Jobs(t.Context(), client.JobFilter{State: logv1.JobState_JOB_STATE_DEAD}) {
		require.NoError(t, err)
		dead = append(dead, job)
	}

	invoices := o.client.Topic("invoices")
	offsets, err := invoices.Offsets(t.Context())
	require.NoError(t, err)
	outputs := make([]int, o.count)
	require.NoError(t, invoices.ConsumeRange(t.Context(), 0, offsets.Next, func(r *logv1.Record) error {
		output := struct{ Invoice int }{Invoice: -1}
		if json.Unmarshal(r.GetValue(), &output) != nil || output.Invoice < 0 || output.Invoice >= o.count {
			return fmt.Errorf("the output %q belongs to no job", r.GetValue())
		}
		outputs[output.Invoice]++
		return nil
	}))
	wrong := map[int]int{}
	for order, n := range outputs {
		if n != 1 {
			wrong[order] = n
		}
	}
	assert.Empty(t, wrong, "the numbers of outputs, by order; the dead jobs: %v", dead)
	t.Logf("%d good jobs, %d outputs, %d dead", o.count, offsets.Next, len(dead))
	return dead
}
