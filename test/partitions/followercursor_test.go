package partitions

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// stubCluster is a cluster with the topics "in" and "out", and the generated stubs for its proxy.
type stubCluster struct {
	*devcluster.Cluster
	logv1.TopicsClient
	t          testing.TB
	ctx        context.Context
	registries sync.Map // by the node's name
	written    int
}

func startStubCluster(t testing.TB, partitions uint32) *stubCluster {
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	t.Cleanup(cancel)
	c := &stubCluster{t: t, ctx: ctx}
	c.Cluster = clustertest.Start(t, func(o *devcluster.Options) {
		o.Registry = func(name string) *prometheus.Registry {
			registry := prometheus.NewRegistry()
			c.registries.Store(name, registry)
			return registry
		}
		o.Configure = func(n *config.Node) { n.Ports.RPC, n.Ports.Gossip, n.Ports.Admin = testutil.NodePorts(t) }
	})
	c.TopicsClient = logv1.NewTopicsClient(testutil.Dial(t, c.Proxy(), nil))
	for name, count := range map[string]uint32{"in": partitions, "out": 1} {
		_, err := clustertest.Dial(t, c.Cluster).Topic(name).CreateWith(ctx, client.TopicSettings{Partitions: &count})
		require.NoError(t, err)
	}
	return c
}

func (c *stubCluster) grow(partitions uint32) {
	_, err := c.SetTopic(c.ctx, &logv1.SetTopicRequest{Topic: "in", Partitions: &partitions})
	require.NoError(c.t, err)
}

// write appends records one by one, whose values count from 0.
func (c *stubCluster) write(count int) {
	for range count {
		rec := &logv1.Record{Key: []byte(keyName(c.written % keyCount)), Value: []byte(strconv.Itoa(c.written))}
		_, err := c.Produce(c.ctx, &logv1.TopicProduceRequest{Topic: "in", Record: rec})
		require.NoError(c.t, err)
		c.written++
	}
}

// copyRecords appends the values to "out", together with their token. A replica that has lost the cursor starts again.
func (c *stubCluster) copyRecords(ctx context.Context, records []*logv1.Record, done string) error {
	out := &logv1.TopicRecords{Topic: "out"}
	for _, rec := range records {
		out.Records = append(out.Records, &logv1.Record{Value: rec.GetValue()})
	}
	_, err := c.ProduceBatch(ctx, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{out}, Done: done})
	if apierr.ReasonOf(err) == apierr.ReasonAlreadyDone {
		return nil
	}
	return err
}

var copiers = map[string]func(ctx context.Context, c *stubCluster) error{
	"stream": func(ctx context.Context, c *stubCluster) error {
		stream, err := c.ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: "in", Cursor: "copy"})
		for err == nil {
			var res *logv1.ConsumeResponse
			if res, err = stream.Recv(); err == nil {
				err = c.copyRecords(ctx, []*logv1.Record{res.GetRecord()}, res.GetDone())
			}
		}
		return err
	},
	"batches": func(ctx context.Context, c *stubCluster) error {
		req := &logv1.TopicConsumeRequest{Topic: "in", Cursor: "copy", MaxRecords: 7, WaitMs: 1000, TakeOverAfterMs: 2000}
		for {
			res, err := c.Consume(ctx, req)
			if err == nil && len(res.GetRecords()) > 0 {
				err = c.copyRecords(ctx, res.GetRecords(), res.GetDone())
			}
			if err != nil {
				return err
			}
			req.Done = res.GetDone()
		}
	},
}

// D3, D8, D9
func TestTwoReplicasCopyATopicOnceAndInOrder(t *testing.T) {
	for name, run := range copiers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startStubCluster(t, 1)
			var replicas sync.WaitGroup
			defer replicas.Wait()
			startReplica := func() context.CancelFunc {
				ctx, stop := context.WithCancel(c.ctx)
				replicas.Go(func() {
					for ctx.Err() == nil {
						attempt, end := context.WithCancel(ctx)
						t.Log("a replica starts again:", run(attempt, c))
						end()
					}
				})
				return stop
			}
			out, err := c.ConsumeStream(c.ctx, &logv1.TopicConsumeRequest{Topic: "out"})
			require.NoError(t, err)
			copied := 0
			writeAndCheck := func() {
				for c.write(40); copied < c.written; copied++ {
					res, err := out.Recv()
					require.NoError(t, err)
					require.Equal(t, strconv.Itoa(copied), string(res.GetRecord().GetValue()))
				}
			}
			stopFirst := startReplica()
			defer stopFirst()
			writeAndCheck()
			defer startReplica()()
			c.grow(4)
			writeAndCheck()
			leader, err := c.WaitLeader(c.ctx)
			require.NoError(t, err)
			leader.Stop()
			writeAndCheck()
			stopFirst()
			c.grow(7)
			writeAndCheck()
		})
	}
}

func TestFollowersServeACursorsBatchesAndStreams(t *testing.T) {
	t.Parallel()
	c := startStubCluster(t, 3)
	c.write(30)
	followerCalls := func(method string) (count float64) {
		for _, n := range c.Nodes() {
			if registry, _ := c.registries.Load(n.Name); !n.Agent().View().IsLeader {
				count += testutil.Sum(t, registry.(*prometheus.Registry), "grpc_server_started_total", "grpc_method", method)
			}
		}
		return count
	}
	// A follower that lags is passed over, so not every read comes from one.
	for i := 0; followerCalls("FetchTopic") == 0 || followerCalls("FetchTopicStream") == 0; i++ {
		require.NoError(t, c.ctx.Err())
		batch, err := c.Consume(c.ctx, &logv1.TopicConsumeRequest{Topic: "in", Cursor: fmt.Sprint("batch", i), MaxRecords: 100})
		require.NoError(t, err)
		require.Len(t, batch.GetRecords(), 30)
		ctx, cancel := context.WithCancel(c.ctx)
		stream, err := c.ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: "in", Cursor: fmt.Sprint("stream", i)})
		require.NoError(t, err)
		for n, rec := range batch.GetRecords() {
			res, err := stream.Recv()
			require.NoError(t, err)
			require.Equal(t, strconv.Itoa(n), string(rec.GetValue()))
			require.Equal(t, []any{rec.GetValue(), batch.GetRecordPartitions()[n]}, []any{res.GetRecord().GetValue(), res.GetPartition()})
		}
		cancel()
	}
}

// BenchmarkCursor reads a backlog of 100-byte records through the proxy.
func BenchmarkCursor(b *testing.B) {
	for _, partitions := range []uint32{1, 12} {
		c := startStubCluster(b, partitions)
		const backlog, perBatch = 200_000, 1000
		for range backlog / perBatch {
			part := &logv1.TopicRecords{Topic: "in"}
			for i := range perBatch {
				part.Records = append(part.Records, &logv1.Record{Key: []byte(keyName(i)), Value: make([]byte, 100)})
			}
			_, err := c.ProduceBatch(c.ctx, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{part}})
			require.NoError(b, err)
		}
		cursors := 0
		measure := func(name string, count int, read func(ctx context.Context, req *logv1.TopicConsumeRequest) (next func() (*logv1.ConsumeResponse, error))) {
			b.Run(fmt.Sprintf("%s/partitions=%d", name, partitions), func(b *testing.B) {
				began := time.Now()
				for b.Loop() {
					cursors++
					ctx, cancel := context.WithCancel(b.Context())
					next := read(ctx, &logv1.TopicConsumeRequest{Topic: "in", Cursor: fmt.Sprint("c", cursors)})
					for got := 0; got < count; {
						res, err := next()
						require.NoError(b, err)
						got += max(len(res.GetRecords()), 1)
					}
					cancel()
				}
				b.ReportMetric(float64(count*b.N)/time.Since(began).Seconds(), "records/s")
			})
		}
		for _, maxRecords := range []uint32{0, 100, 1000} {
			measure(fmt.Sprint("max_records=", maxRecords), min(backlog, 1000*max(int(maxRecords), 1)), func(ctx context.Context, req *logv1.TopicConsumeRequest) func() (*logv1.ConsumeResponse, error) {
				req.MaxRecords = maxRecords
				return func() (*logv1.ConsumeResponse, error) {
					res, err := c.Consume(ctx, req)
					req.Done = res.GetDone()
					return res, err
				}
			})
		}
		measure("stream", backlog, func(ctx context.Context, req *logv1.TopicConsumeRequest) func() (*logv1.ConsumeResponse, error) {
			req.WithBatches = true
			stream, err := c.ConsumeStream(ctx, req)
			require.NoError(b, err)
			return stream.Recv
		})
	}
}
