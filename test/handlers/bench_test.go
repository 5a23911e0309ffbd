package handlers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// BenchmarkDeliver compares a deliver block with a worker of the Go client, on three nodes and through one sidecar. In each
// iteration both get the same backlog, one after the other, so a change in the machine's speed affects them alike.
func BenchmarkDeliver(b *testing.B) {
	cluster, _ := startCluster(b)
	for _, protocol := range []string{"http", "grpc"} {
		for _, work := range []time.Duration{0, 5 * time.Millisecond} {
			for _, hasReply := range []bool{false, true} {
				for _, workers := range []int{1, 8, 64} {
					b.Run(fmt.Sprintf("%s/work=%v/reply=%v/concurrency=%d", protocol, work, hasReply, workers), func(b *testing.B) {
						compare(b, cluster, protocol, &task{work: work, hasReply: hasReply}, workers)
					})
				}
			}
		}
	}
}

func compare(b *testing.B, cluster *harness.Cluster, protocol string, task *task, workers int) {
	name := fmt.Sprint("bench", len(cluster.Proxy))
	sidecar, err := cluster.AddProxy(fmt.Sprintf("deliver \"bench\" {\n topic = %q\n url = %q\n concurrency = %d\n reply_topic = %q\n}",
		name+"-deliver", task.serve(b, protocol), workers, name+"-replies"))
	require.NoError(b, err)
	require.NoError(b, sidecar.Start())
	defer func() { assert.NoError(b, sidecar.Close()) }()
	require.NoError(b, cluster.ProxyReady(b.Context(), sidecar))
	c := dial(b, sidecar.Addr)

	stop := testutil.Start(b.Context(), func(ctx context.Context) error {
		return c.Topic(name+"-worker").Queue("bench").Work(ctx, client.WorkOptions{Workers: workers}, func(ctx context.Context, d *logv1.Delivery) error {
			reply := task.run(d.GetRecord().GetValue())
			if reply == nil {
				return nil
			}
			_, err := c.ProduceDone(ctx, "", d.GetReceipt(), c.Topic(name+"-replies").Part(&logv1.Record{Value: reply}))
			return err
		})
	})
	defer func() {
		if err := stop(); !errors.Is(err, context.Canceled) {
			assert.NoError(b, err)
		}
	}()

	jobs := min(200*workers, 5000)
	task.drain(b, c, name+"-worker", workers) // these two create the topics and the queues
	task.drain(b, c, name+"-deliver", workers)
	var worker, deliver time.Duration
	for b.Loop() {
		worker += task.drain(b, c, name+"-worker", jobs)
		deliver += task.drain(b, c, name+"-deliver", jobs)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(b.N*jobs)/worker.Seconds(), "worker-jobs/s")
	b.ReportMetric(float64(b.N*jobs)/deliver.Seconds(), "deliver-jobs/s")
	b.ReportMetric(worker.Seconds()/deliver.Seconds(), "deliver/worker")
}

// task is the application's part of a job, for the handlers and for the worker.
type task struct {
	logv1.UnimplementedHandlerServer

	work     time.Duration // spent waiting, as for a database
	hasReply bool
	left     atomic.Int64 // jobs of the backlog that have not run
}

func (t *task) run(job []byte) (reply []byte) {
	time.Sleep(t.work)
	t.left.Add(-1)
	if t.hasReply {
		return job
	}
	return nil
}

func (t *task) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if job, err := io.ReadAll(r.Body); err == nil {
		_, _ = w.Write(t.run(job)) // the sidecar would repeat the job
	}
}

func (t *task) Handle(_ context.Context, d *logv1.Delivery) (*logv1.TopicRecords, error) {
	if reply := t.run(d.GetRecord().GetValue()); reply != nil {
		return &logv1.TopicRecords{Records: []*logv1.Record{{Value: reply}}}, nil
	}
	return &logv1.TopicRecords{}, nil
}

// serve runs a handler until the benchmark ends.
func (t *task) serve(b *testing.B, protocol string) (url string) {
	lis := testutil.Listen(b)
	if protocol == "grpc" {
		server := grpc.NewServer()
		logv1.RegisterHandlerServer(server, t)
		testutil.Serve(b, server, lis)
	} else {
		server := &http.Server{Handler: t, ReadHeaderTimeout: patience}
		go func() { _ = server.Serve(lis) }() // Close ends it
		b.Cleanup(func() { _ = server.Close() })
	}
	return protocol + "://" + lis.Addr().String()
}

// drain produces a backlog, and returns the time until the queue has finished it.
func (t *task) drain(b *testing.B, c *client.Client, topic string, jobs int) time.Duration {
	records := slices.Repeat([]*logv1.Record{{Value: fmt.Appendf(nil, `{"order": "%087d"}`, 0)}}, jobs)
	t.left.Store(int64(jobs))
	began := time.Now()
	for batch := range slices.Chunk(records, 1000) {
		_, err := c.ProduceBatch(b.Context(), "", c.Topic(topic).Part(batch...))
		require.NoError(b, err)
	}
	// Asking the queue all the time would take CPU from the work.
	for ; time.Since(began) < patience; time.Sleep(time.Millisecond) {
		if t.left.Load() > 0 {
			continue
		}
		q, err := c.Topic(topic).Queue("bench").Describe(b.Context())
		require.NoError(b, err)
		if q.GetLag() == 0 {
			return time.Since(began)
		}
	}
	b.Fatalf("%d jobs of %s have not run within %v", t.left.Load(), topic, patience)
	return 0
}
