package produce_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// syncingLeader acknowledges all batches that it has received together. It first waits for the
// time of a sync and a round trip, and for the time that a disk takes for the bytes.
type syncingLeader struct {
	nodev1.UnimplementedNodeServer
	batches atomic.Int64
	mu      sync.Mutex
	next    uint64
}

const (
	syncTime           = time.Millisecond
	diskBytesPerSecond = 200 << 20
)

func (l *syncingLeader) Append(s grpc.BidiStreamingServer[nodev1.AppendRequest, nodev1.AppendResponse]) error {
	if err := s.SendHeader(nil); err != nil {
		return err
	}
	reqs := make(chan *nodev1.AppendRequest, 8) // more than a window
	var err error
	go func() { // ends with the stream
		defer close(reqs)
		for {
			var r *nodev1.AppendRequest
			r, err = s.Recv()
			if err != nil {
				return
			}
			l.batches.Add(1)
			reqs <- r
		}
	}()
	for r := range reqs {
		together := []*nodev1.AppendRequest{r}
		for len(reqs) > 0 {
			together = append(together, <-reqs)
		}
		bytes := 0
		for _, r := range together {
			bytes += len(r.Parts[0].Records)
		}
		time.Sleep(syncTime + time.Duration(bytes)*time.Second/diskBytesPerSecond)
		for _, r := range together {
			l.mu.Lock()
			first := l.next
			l.next += uint64(r.Count)
			l.mu.Unlock()
			if err := s.Send(forwardtest.Acknowledgement(r, first)); err != nil {
				return err
			}
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// fairnessFixture has a leader, a proxy in front of it, and connections for a client that produces
// one small record at a time and for a flood.
type fairnessFixture struct {
	leader         *syncingLeader
	light, flooder *grpc.ClientConn
}

func newFairnessFixture(b *testing.B) fairnessFixture {
	up := grpc.NewServer()
	leader := &syncingLeader{}
	nodev1.RegisterNodeServer(up, leader)
	_, light := forwardtest.ServeThrough(b, up)
	return fairnessFixture{leader, light, testutil.Dial(b, light.Target(), nil)}
}

// timings has how long each record took its client, and how much of the flood was acknowledged
// meanwhile.
type timings struct {
	took    []time.Duration
	flooded int64
	elapsed time.Duration
}

// measure produces n records one after the other, with pauses of that average length between
// them.
func (m *timings) measure(t testing.TB, client logv1.LogClient, n int, pause time.Duration, flooded *atomic.Int64) {
	req := forwardtest.Request(string(make([]byte, 100)))
	start, before := time.Now(), flooded.Load()
	for range n {
		if pause > 0 {
			time.Sleep(rand.N(2 * pause))
		}
		begun := time.Now()
		_, err := client.Produce(context.Background(), req)
		require.NoError(t, err)
		m.took = append(m.took, time.Since(begun))
	}
	m.elapsed += time.Since(start)
	m.flooded += flooded.Load() - before
}

// percentile returns the percentile in milliseconds.
func (m *timings) percentile(percent int) float64 {
	slices.Sort(m.took)
	return float64(m.took[len(m.took)*percent/100].Microseconds()) / 1000
}

// BenchmarkFairness measures a client that produces one record at a time, in three situations: without a flood
// ("alone"), with a flood to another proxy and another leader in this process ("apart"), and with a flood to the same
// proxy for the same principal ("beside"). p99-ratio is the total slowdown that the flood causes; its goal is at most
// 3. In "apart" the flood costs only CPU time, since the client, the flood, the proxies and the leaders share the CPUs
// of one process. So p99-to-apart is the slowdown that the proxy is responsible for.
func BenchmarkFairness(b *testing.B) {
	for _, bc := range []struct {
		name  string
		flood floodFunc
	}{{"calls", floodCalls(256, 1000)}, {"streams", floodStreams(4, 1000)}} {
		b.Run(bc.name, func(b *testing.B) {
			here, elsewhere := newFairnessFixture(b), newFairnessFixture(b)
			light := logv1.NewLogClient(here.light)
			var none atomic.Int64
			new(timings).measure(b, light, 300, 0, &none) // warm-up
			var alone, apart, beside timings
			flooded := func(w fairnessFixture, m *timings) {
				ctx, cancel := context.WithCancel(context.Background())
				var wg sync.WaitGroup
				var got atomic.Int64
				bc.flood(ctx, b, logv1.NewLogClient(w.flooder), &got, &wg)
				time.Sleep(100 * time.Millisecond) // let the flood reach its full rate
				m.measure(b, light, 300, 0, &got)
				cancel()
				wg.Wait()
			}
			for b.Loop() {
				alone.measure(b, light, 300, 0, &none)
				flooded(elsewhere, &apart)
				flooded(here, &beside)
			}
			for name, m := range map[string]*timings{"alone": &alone, "apart": &apart, "beside": &beside} {
				b.ReportMetric(m.percentile(50), "p50-"+name+"-ms")
				b.ReportMetric(m.percentile(99), "p99-"+name+"-ms")
			}
			b.ReportMetric(float64(apart.flooded)/apart.elapsed.Seconds(), "flood-apart/s")
			b.ReportMetric(float64(beside.flooded)/beside.elapsed.Seconds(), "flood-beside/s")
			b.ReportMetric(beside.percentile(99)/alone.percentile(99), "p99-ratio")
			b.ReportMetric(beside.percentile(99)/apart.percentile(99), "p99-to-apart")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkProduceOfMany measures clients with equal loads, which make calls on eight connections. The leader simulates
// the delays of a disk.
func BenchmarkProduceOfMany(b *testing.B) {
	for _, calls := range []int{64, 256} {
		b.Run(fmt.Sprintf("calls=%d", calls), func(b *testing.B) {
			w := newFairnessFixture(b)
			var clients []logv1.LogClient
			for range 8 {
				conn, err := grpc.NewClient(w.light.Target(), grpc.WithTransportCredentials(insecure.NewCredentials()))
				require.NoError(b, err)
				defer conn.Close()
				clients = append(clients, logv1.NewLogClient(conn))
			}
			ctx, cancel := context.WithCancel(context.Background())
			var wg sync.WaitGroup
			var got atomic.Int64
			for _, client := range clients {
				floodCalls(calls/len(clients), 1000)(ctx, b, client, &got, &wg)
			}
			time.Sleep(1200 * time.Millisecond) // each client counts as light at first; wait until that has expired
			begun, before, batches := time.Now(), got.Load(), w.leader.batches.Load()
			for got.Load() < before+int64(b.N) {
				time.Sleep(10 * time.Millisecond)
			}
			n := float64(got.Load() - before)
			b.ReportMetric(n/time.Since(begun).Seconds(), "records/s")
			b.ReportMetric(n/float64(w.leader.batches.Load()-batches), "records/batch")
			b.ReportMetric(0, "ns/op")
			cancel()
			wg.Wait()
		})
	}
}

// floodFunc sends all it can until ctx ends, and counts the acknowledged records.
type floodFunc func(ctx context.Context, t testing.TB, client logv1.LogClient, got *atomic.Int64, wg *sync.WaitGroup)

// floodCalls returns a flood of n concurrent calls on one connection. Each call has the given metadata keys, with a
// value that is unique to the call.
func floodCalls(n, size int, keys ...string) floodFunc {
	return func(ctx context.Context, _ testing.TB, client logv1.LogClient, got *atomic.Int64, wg *sync.WaitGroup) {
		req := forwardtest.Request(string(make([]byte, size)))
		for i := range n {
			wg.Go(func() {
				for j := 0; ctx.Err() == nil; j++ {
					call := ctx
					for _, k := range keys {
						call = metadata.AppendToOutgoingContext(ctx, k, fmt.Sprint(i, "/", j))
					}
					if _, err := client.Produce(call, req); err == nil {
						got.Add(1)
					}
				}
			})
		}
	}
}

// floodStreams returns n streams that send as fast as the proxy reads.
func floodStreams(n, size int) floodFunc {
	return func(ctx context.Context, t testing.TB, client logv1.LogClient, got *atomic.Int64, wg *sync.WaitGroup) {
		req := forwardtest.Request(string(make([]byte, size)))
		for range n {
			s, err := client.ProduceStream(ctx)
			require.NoError(t, err)
			wg.Go(func() {
				for s.Send(req) == nil {
				}
			})
			wg.Go(func() {
				for {
					if _, err := s.Recv(); err != nil {
						return
					}
					got.Add(1)
				}
			})
		}
	}
}
