package client_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/config"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// countingClient counts the messages that it sends with ProduceBatchStream.
type countingClient struct {
	*client.Client
	batches *atomic.Int64
}

type countingStream struct {
	grpc.ClientStream
	batches *atomic.Int64
}

func (s countingStream) SendMsg(m any) error {
	if _, ok := m.(*logv1.TopicRecords); ok {
		s.batches.Add(1)
	}
	return s.ClientStream.SendMsg(m)
}

// dialCounting connects to the first node with the role's certificate, or without a role to the proxy.
func dialCounting(t testing.TB, cluster *devcluster.Cluster, role tlsconf.Role) countingClient {
	address := cluster.Proxy()
	var conf *tls.Config
	if role != "" {
		certificate, err := tlsconf.Load(cluster.Files(role))
		require.NoError(t, err)
		address = cluster.Nodes()[0].Addr()
		conf = certificate.Client(tlsconf.ALPNgRPC, "", "")
	}
	batches := new(atomic.Int64)
	c, err := client.Dial(address, conf, grpc.WithStreamInterceptor(
		func(ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, method string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
			if role == "proxy1" {
				ctx = metadata.AppendToOutgoingContext(ctx, "logd-original-principal", "client")
			}
			s, err := open(ctx, d, c, method, o...)
			return countingStream{s, batches}, err
		}))
	require.NoError(t, err)
	t.Cleanup(func() { c.Close() })
	return countingClient{c, batches}
}

// produceNumbers reuses one record for the numbers below n. It calls change before it sends each.
func produceNumbers(t *testing.T, topic *client.Topic, n int, change func(int, *logv1.Record)) (client.Acked, error) {
	p, err := topic.Producer(t.Context(), 5000)
	require.NoError(t, err)
	r := new(logv1.Record)
	for i := 0; i < n && err == nil; i++ {
		r.Value = strconv.AppendInt(r.Value[:0], int64(i), 10)
		change(i, r)
		err = p.Send(t.Context(), r)
	}
	err = p.Close(t.Context())
	return p.Progress(), err
}

func unchanged(int, *logv1.Record) {}

// requireNumbers checks that the topic ends with the numbers below n, and that acked says so.
func requireNumbers(t *testing.T, topic *client.Topic, n uint64, acked client.Acked) {
	t.Helper()
	offsets, err := topic.Offsets(t.Context())
	require.NoError(t, err)
	require.Equal(t, []uint64{n, offsets.Next - n, offsets.Next - 1}, []uint64{acked.Acked, acked.First, acked.Last})
	require.NoError(t, topic.ConsumeRange(t.Context(), acked.First, offsets.Next, func(r *logv1.Record) error {
		if string(r.Value) != strconv.FormatUint(r.Offset-acked.First, 10) {
			return fmt.Errorf("wrong record: %v", r)
		}
		return nil
	}))
}

func TestAProducerSendsBatches(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Configure = func(n *config.Node) { n.Log.MaxRecordSize = 200 }
	})
	for name, role := range map[string]tlsconf.Role{"proxy": "", "node": tlsconf.RoleClient} {
		c := dialCounting(t, cluster, role)
		t.Run(name, func(t *testing.T) {
			for _, topic := range []*client.Topic{c.Log(), c.Topic(name)} {
				acked, err := produceNumbers(t, topic, 5000, unchanged)
				require.NoError(t, err)
				requireNumbers(t, topic, 5000, acked)
			}
			require.Positive(t, c.batches.Load())
			require.Less(t, c.batches.Load(), int64(10_000))
		})
		for fault, spoil := range map[string]func(*logv1.Record){
			"large":     func(r *logv1.Record) { r.Value = make([]byte, 201) },
			"malformed": func(r *logv1.Record) { r.Headers = []*logv1.Header{{Key: "\xff"}} },
		} {
			t.Run(name+"/stops-exactly-at-a-record-that-is-"+fault, func(t *testing.T) {
				topic := c.Topic(strings.ReplaceAll(t.Name(), "/", "."))
				acked, err := produceNumbers(t, topic, 900, func(i int, r *logv1.Record) {
					if i == 777 {
						spoil(r)
					}
				})
				info, _ := apierr.From(err)
				var invalid apierr.Invalid
				require.ErrorAs(t, info.Err(), &invalid, "%v", err)
				require.Equal(t, "record", invalid.Field)
				requireNumbers(t, topic, 777, acked)
			})
		}
		t.Run(name+"/a refused message ends the stream", func(t *testing.T) {
			topic := c.Topic(name + ".refused")
			for reason, refused := range map[apierr.Reason]*logv1.TopicRecords{
				apierr.ReasonConflict: topic.PartAt(99, record(2), record(3)),
				apierr.ReasonInvalid:  topic.Part(record(2), &logv1.Record{Value: make([]byte, 201)}),
			} {
				s, err := logv1.NewTopicsClient(c.Conn()).ProduceBatchStream(t.Context())
				require.NoError(t, err)
				require.NoError(t, s.Send(topic.Part(record(0), record(1))))
				require.NoError(t, s.Send(refused))
				_ = s.Send(topic.Part(record(4)))
				res, err := s.Recv()
				require.NoError(t, err)
				_, err = s.Recv()
				require.Equal(t, reason, apierr.ReasonOf(err), "%v", err)
				requireNumbers(t, topic, 2, client.Acked{Acked: 2, First: res.Offsets[0], Last: res.Offsets[0] + 1})
			}
		})
	}
	t.Run("not through a proxy that only passes the method on", func(t *testing.T) {
		c := dialCounting(t, cluster, "proxy1") // the files of the proxy have its name
		acked, err := produceNumbers(t, c.Topic("passed"), 100, unchanged)
		require.NoError(t, err)
		requireNumbers(t, clustertest.Dial(t, cluster).Topic("passed"), 100, acked)
		require.Zero(t, c.batches.Load())
	})
}

func BenchmarkProducer(b *testing.B) {
	cluster := clustertest.Start(b, func(o *devcluster.Options) { o.Logger = nil })
	for _, size := range []int{100, 1024} {
		b.Run(strconv.Itoa(size), func(b *testing.B) {
			c := dialCounting(b, cluster, "")
			p, err := c.Topic("bulk").Producer(b.Context(), 4096)
			require.NoError(b, err)
			r := &logv1.Record{Value: bytes.Repeat([]byte("x"), size)}
			b.SetBytes(int64(size))
			for b.Loop() {
				_ = p.Send(b.Context(), r) // Close returns the error
			}
			require.NoError(b, p.Close(b.Context()))
			b.ReportMetric(float64(b.N)/float64(c.batches.Load()), "records/message")
		})
	}
}

// lateHeaders acts like a reverse proxy that sends no header before the first response.
type lateHeaders struct {
	logv1.UnimplementedTopicsServer
	attempts atomic.Int64
}

func (s *lateHeaders) ProduceBatchStream(stream logv1.Topics_ProduceBatchStreamServer) error {
	s.attempts.Add(1)
	_, err := stream.Recv()
	return err
}

func (*lateHeaders) ProduceStream(logv1.Topics_ProduceStreamServer) error { return apierr.Draining{} }

func TestAClientWaitsOnceForALateHeader(t *testing.T) {
	t.Parallel()
	server := new(lateHeaders)
	c := dialTopics(t, server)
	for range 3 {
		_, err := produceNumbers(t, c.Topic("t"), 1, unchanged)
		require.Equal(t, apierr.ReasonDraining, apierr.ReasonOf(err), "%v", err)
	}
	require.EqualValues(t, 1, server.attempts.Load())
}
