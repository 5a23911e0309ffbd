package sample

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// worker has a name, so Receive returns the job that it holds, even after a restart.
var worker = client.ReceiveOptions{Worker: "shop-1"}

// Run appends and consumes a few records a second in a cluster that Fill has filled, and every job that it takes
// succeeds. It leaves out what a user has deleted. It returns only when ctx ends, with the cause.
func Run(ctx context.Context, c *client.Client) error {
	s := newShop(rand.Uint64()) // a fixed seed would repeat the keys of orders after a restart
	second := 0
	return wait.Poll(ctx, time.Second, func() (bool, error) {
		step(ctx, c, s, second)
		second++
		return false, nil
	})
}

// step does the work of one second. It ignores errors: users are invited to kill nodes and to change anything, and
// the next step starts from the cluster's state.
func step(ctx context.Context, c *client.Client, s *shop, second int) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	advance(ctx, c.Topic("orders").Cursor("billing"), 50)
	if second%60 >= 30 { // the lag rises for half a minute, and then falls
		advance(ctx, c.Topic("orders").Cursor("analytics"), 5)
	}
	work(ctx, c.Topic("emails").Queue("send"))
	work(ctx, c.Topic("webhooks").Queue("deliver"))
	work(ctx, c.Topic("thumbnails").Queue("resize"))

	existing, _ := listTopics(ctx, c)
	s.now = time.Now()
	for _, t := range topics {
		next := existing[t.name].GetNext()
		records := make([]*logv1.Record, int(t.rate*(0.5+s.Float64())+s.Float64()))
		if next == 0 || len(records) == 0 {
			continue
		}
		for i := range records {
			records[i] = t.invent(s, next+uint64(i))
		}
		// Without the condition, this could create a topic that was just deleted, and without its size limit.
		_, _ = c.ProduceBatch(ctx, "", c.Topic(t.name).PartAt(next, records...))
	}
}

// advance commits up to limit records. It reads them, since a Rewind could undo that of a user.
func advance(ctx context.Context, cursor *client.Cursor, limit uint64) {
	state, err := cursor.Describe(ctx)
	if err != nil || state.GetLag() == 0 {
		return
	}
	done := ""
	for range min(limit, state.GetLag()) {
		got, err := cursor.Next(ctx, done, 0)
		if err != nil {
			return
		}
		done = got.GetDone()
	}
	_ = cursor.Commit(ctx, done)
}

// work finishes a job, or more if there is a large backlog, and holds the next one until the next step.
func work(ctx context.Context, q *client.Queue) {
	state, err := q.Describe(ctx)
	if err != nil { // Receive would create a deleted queue again
		return
	}
	jobs, _ := q.Receive(ctx, worker)
	for range min(1+state.GetJobs().GetReady()/30, 10) {
		if len(jobs) == 0 {
			return
		}
		got, _ := q.AckAndReceive(ctx, worker, jobs[0].GetReceipt())
		jobs = got.GetDeliveries()
	}
}
