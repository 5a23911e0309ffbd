package kafka_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// httpWorker knows nothing of partitions, and retries nothing. Its value is the URL of its queue.
type httpWorker string

type httpJob struct {
	Record  struct{ Value string }
	Receipt string
}

func (w httpWorker) post(ctx context.Context, call string) ([]httpJob, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, string(w)+call, nil)
	if err != nil {
		return nil, err
	}
	resp, err := testutil.OneShot().Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(resp.Body)
		return nil, fmt.Errorf("%s: %s", call, text)
	}
	var body struct{ Deliveries []httpJob }
	err = json.NewDecoder(resp.Body).Decode(&body)
	return body.Deliveries, err
}

// run sends the value of each job that it has finished.
func (w httpWorker) run(ctx context.Context, finished chan<- string) error {
	for {
		jobs, err := w.post(ctx, "/receive?wait=5m")
		for len(jobs) > 0 {
			job := jobs[0]
			jobs, err = w.post(ctx, "/ack?n=1&receipts="+job.Receipt)
			finished <- job.Record.Value
		}
		if err != nil {
			return err
		}
	}
}

// produceJobs sends n records to each partition of orders, and returns their values.
func (c *cluster) produceJobs(prefix string, partitions, n int32) (values []string) {
	var records []*kgo.Record
	for i := range partitions * n {
		values = append(values, fmt.Sprint(prefix, i))
		records = append(records, &kgo.Record{Topic: "orders", Partition: i % partitions, Value: []byte(values[i])})
	}
	producer := newClient(c.t, c.broker, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(c.t, producer.ProduceSync(c.t.Context(), records...).FirstErr())
	return values
}

// KF10
func TestAnHTTPWorkerTakesKafkasJobsThroughAGrowthAndAFailover(t *testing.T) {
	// Not parallel: it retries nothing, so a further election on a busy machine would fail it.
	c := start(t)
	c.createTopic("orders", 1)
	topic := c.log.Topic("orders")
	worker := httpWorker("http://" + c.Proxy() + "/v1/topics/orders/queues/mail")
	_, err := topic.Queue("mail").Ensure(t.Context(), &logv1.QueueSettings{LeaseMs: new(uint32(3_600_000))})
	require.NoError(t, err)
	c.produceJobs("slow", 1, 1)
	slow, err := worker.post(t.Context(), "/receive")
	require.NoError(t, err)

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	workers, ctx := errgroup.WithContext(ctx)
	finished := make(chan string, 1000)
	for range 3 {
		workers.Go(func() error { return worker.run(ctx, finished) })
	}
	expect := func(want []string) {
		var got []string
		for range want {
			select {
			case value := <-finished:
				got = append(got, value)
			case <-ctx.Done():
				t.Fatalf("after %v: %v", got, workers.Wait())
			}
		}
		require.ElementsMatch(t, want, got)
	}
	growTo := func(partitions uint32) {
		_, err := topic.Set(ctx, client.TopicSettings{Partitions: &partitions})
		require.NoError(t, err)
	}
	expect(c.produceJobs("a", 1, 5))
	growTo(3)
	backlog := c.produceJobs("b", 3, 30)
	c.killLeader()
	expect(append(backlog, c.produceJobs("c", 3, 2)...))
	growTo(12)
	expect(c.produceJobs("d", 12, 2))

	_, err = worker.post(ctx, "/ack?receipts="+slow[0].Receipt)
	require.NoError(t, err)
	q, err := topic.Queue("mail").Describe(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 12, q.Partitions)
	require.Zero(t, q.Lag+q.Dead+q.Skipped)
	cancel()
	require.ErrorIs(t, workers.Wait(), context.Canceled)
	require.Empty(t, finished)
}

func TestWorkRunsTheSameOffsetOfSeveralPartitionsAtOnce(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	c.createTopic("orders", 4)
	c.produceJobs("a", 4, 1)
	mail := c.log.Topic("orders").Queue("mail")
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	var running atomic.Uint32 // a bit for each partition
	err := mail.Work(ctx, client.WorkOptions{Workers: 4}, func(jobCtx context.Context, d *logv1.Delivery) error {
		if running.Add(1<<d.GetPartition()) == 0b1111 {
			cancel()
		}
		return wait.For(jobCtx, ctx.Done())
	})
	require.ErrorIs(t, err, context.Canceled)
	q, err := mail.Describe(t.Context())
	require.NoError(t, err)
	require.Zero(t, q.Lag)
}

func TestAQueueOfPartitionsIsFinishedByAnOutput(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx := t.Context()
	c.createTopic("orders", 3)
	c.produceJobs("a", 3, 1)
	mail := c.log.Topic("orders").Queue("mail")
	_, err := mail.Ensure(ctx, &logv1.QueueSettings{MaxInFlight: new(uint32(1))})
	require.NoError(t, err)
	for partition := range uint32(3) {
		got, err := mail.Receive(ctx, client.ReceiveOptions{})
		require.NoError(t, err)
		require.Equal(t, &partition, got[0].Partition)
		_, err = c.log.ProduceDone(ctx, "", got[0].Receipt, c.log.Topic("sent").Part(&logv1.Record{}))
		require.NoError(t, err)
	}
}

func TestAQueueStopsAGrowthThatLeavesItsLettersNoName(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	name := strings.Repeat("x", 249)
	c.createTopic(name, 1)
	_, err := c.log.Topic(name).Queue("mail").Ensure(t.Context(), nil)
	require.NoError(t, err)
	_, err = c.log.Topic(name).Set(t.Context(), client.TopicSettings{Partitions: new(uint32(2))})
	require.ErrorContains(t, err, "256 bytes, and the limit is 255")
}

func TestAQueueTakesTimesWithAndWithoutPartitions(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)
	ctx := t.Context()
	c.createTopic("orders", 2)
	c.produceJobs("old", 2, 1)
	between := time.Now()
	c.produceJobs("new", 2, 2)
	for partitions, q := range map[uint64]*client.Queue{2: c.log.Topic("orders").Queue("all"), 1: c.log.Topic("orders").Queue("one").Partition(1)} {
		state, err := q.EnsureAtTime(ctx, between, nil)
		require.NoError(t, err)
		require.Equal(t, 2*partitions, state.Lag)
		state, err = q.RewindToTime(ctx, time.Time{})
		require.NoError(t, err)
		require.Equal(t, 3*partitions, state.Lag)
		purged, err := q.PurgeBeforeTime(ctx, between)
		require.NoError(t, err)
		require.Equal(t, partitions, purged)
	}
	jobs := logv1.NewJobsClient(c.log.Conn())
	state, err := jobs.Rewind(ctx, &logv1.RewindQueueRequest{Topic: "orders:1", Queue: "all", Time: new(int64)})
	require.NoError(t, err)
	require.EqualValues(t, 3, state.Lag)
	purged, err := jobs.Purge(ctx, &logv1.PurgeQueueRequest{Topic: "orders:1", Queue: "all", Time: new(between.UnixNano())})
	require.NoError(t, err)
	require.EqualValues(t, 1, purged.Count)
}

// BenchmarkJobsAmongIdlePartitions measures an ack with its next job. Only partition 0 has records.
func BenchmarkJobsAmongIdlePartitions(b *testing.B) {
	for _, partitions := range []int32{1, 2, 1000} {
		b.Run(fmt.Sprint(partitions), func(b *testing.B) {
			c := start(b, oneNode)
			c.createTopic("orders", partitions)
			c.produceJobs("a", 1, int32(b.N+1))
			mail := c.log.Topic("orders").Queue("mail")
			got, err := mail.Receive(b.Context(), client.ReceiveOptions{})
			require.NoError(b, err)
			b.ResetTimer()
			for range b.N {
				res, err := mail.AckAndReceive(b.Context(), client.ReceiveOptions{}, got[0].Receipt)
				require.NoError(b, err)
				got = res.Deliveries
			}
			b.StopTimer()
		})
	}
}
