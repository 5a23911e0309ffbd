package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

const waitingJobs = 1_000_000

// queueWork measures client.Queue.Work through the proxy, beside JetStream's workers with single records.
func queueWork(ctx context.Context, b *bench) {
	c := b.up(ctx, harness.Options{})
	targets := []target{b.logd(ctx, c, c.proxied(), logproxy, jetStream), b.jetStream(ctx, c)}
	proxy := must(client.Dial(c.proxy.Addr, nil))
	b.cleanup(proxy.Close)
	backlog := max(int(backlogRate*b.time.Seconds()), maxLeased)
	fill(ctx, backlog, small, targets...)
	for _, workers := range flagOr(b.calls, 1, 8, 64) {
		b.compare(ctx, fmt.Sprintf("Queue.Work with %d workers", workers), targets, func(ctx context.Context, t target, d time.Duration) result {
			return t.withQueue(ctx, backlog, workers, func(q queue) result {
				if t.name == jetStream {
					return drain(ctx, q, backlog, workers, 1, d)
				}
				return workFor(ctx, proxy.Topic(queueTopic).Queue(queueName), workers, d)
			})
		})
	}
}

func workFor(ctx context.Context, q *client.Queue, workers int, d time.Duration) result {
	ctx, cancel := context.WithCancel(ctx)
	defer time.AfterFunc(d, cancel).Stop()
	var finished atomic.Int64
	begun := time.Now()
	err := q.Work(ctx, client.WorkOptions{Workers: workers}, func(context.Context, *logv1.Delivery) error {
		finished.Add(1)
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		check(err)
	}
	return result{records: int(finished.Load()), elapsed: time.Since(begun)}
}

// schedule appends jobs that are due tomorrow.
func (b *bench) schedule(ctx context.Context, c *cluster, n int) {
	const batch = 1000
	service := logv1.NewJobsClient(b.connect(ctx, c.mutualTLS(c.leader)))
	part := &logv1.TopicRecords{Topic: queueTopic, Records: slices.Repeat([]*logv1.Record{{Value: make([]byte, small)}}, batch)}
	for range n / batch {
		must(service.Schedule(ctx, &logv1.ScheduleRequest{Parts: []*logv1.TopicRecords{part}, Due: &logv1.ScheduleRequest_DelayMs{DelayMs: 24 * 3600_000}}))
	}
}

// queueScheduled compares two clusters, one of which has a million scheduled jobs in the workers' queue.
func queueScheduled(ctx context.Context, b *bench) {
	const workers, empty = 64, "0 scheduled"
	backlog := max(int(backlogRate*b.time.Seconds()), maxLeased)
	var targets []target
	queues := make(map[string]queue)
	for _, n := range []int{0, b.scaled(waitingJobs)} {
		c := b.up(ctx, harness.Options{})
		t := b.logd(ctx, c, c.proxied(), fmt.Sprint(n, " scheduled"))
		if n > 0 {
			t.versus = []string{empty}
		}
		targets, queues[t.name] = append(targets, t), t.queue(ctx, 0, workers)
		b.schedule(ctx, c, n)
		printUsage(ctx, t.name, c.nodes(), b.time, "leader", "follower", "follower")
		fill(ctx, 2*(b.rounds+1)*backlog, small, t)
	}
	for _, batch := range []int{1, 32} {
		b.compare(ctx, fmt.Sprintf("%d at work, batches of %d", workers, batch), targets, func(ctx context.Context, t target, d time.Duration) result {
			return drain(ctx, queues[t.name], backlog, workers, batch, d)
		})
	}
}

// fullState measures nodes with a million scheduled jobs, 50,000 topics and 4 million request ids.
func fullState(ctx context.Context, b *bench) {
	const topics, ids, clients = 50_000, 4_000_000, 16
	c := b.up(ctx, harness.Options{})
	b.logd(ctx, c, c.direct(), direct).queue(ctx, 0, 1)
	b.schedule(ctx, c, b.scaled(waitingJobs))
	service := logv1.NewTopicsClient(b.connect(ctx, plaintext(c.proxy.Addr)))
	check(parallel(ctx, clients, func(ctx context.Context, i int) (err error) {
		for ; i < b.scaled(ids)/record.MaxParts && err == nil; i += clients {
			req := new(logv1.ProduceBatchRequest)
			for part := range record.MaxParts { // each takes a request id
				req.Parts = append(req.Parts, &logv1.TopicRecords{Topic: fmt.Sprint("topic", (i*record.MaxParts+part)%topics), Records: []*logv1.Record{{}}})
			}
			_, err = service.ProduceBatch(metadata.AppendToOutgoingContext(ctx, record.MetadataRequestID, fmt.Sprint(i)), req)
		}
		return err
	}))
	printUsage(ctx, "a full state", c.nodes(), b.time, "leader", "follower", "follower")
}
