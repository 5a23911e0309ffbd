package e2e_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history"
)

// TestManyStreams opens hundreds of idle tails, and readers that never read. It then kills the leader, and has
// clients abandon calls in every phase. The proxy's memory stays bounded, and every tail continues. When all clients
// have left, the proxy and the nodes hold no resources for them.
func TestManyStreams(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	r := history.NewRecorder()
	big, small := w.recordedConn(r, "big", w.proxy, ""), w.recordedConn(r, "quiet", w.proxy, "")
	fill := logv1.NewLogClient(big)
	s, err := fill.ProduceStream(w.ctx)
	require.NoError(t, err)
	const bigRecords = 64
	value := make([]byte, 1<<20-8<<10)
	for range bigRecords {
		require.NoError(t, s.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: value}}))
	}
	require.NoError(t, s.CloseSend())
	for range bigRecords {
		_, err := s.Recv()
		require.NoError(t, err)
	}
	before := w.gauge(w.proxy.Admin, "go_goroutines")

	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	var closers []*grpc.ClientConn
	var conns []*history.Conn
	var wg sync.WaitGroup
	defer wg.Wait()
	dial := func() *history.Conn {
		conn, err := harness.Naive(w.proxy.Addr)
		require.NoError(t, err)
		closers = append(closers, conn)
		conns = append(conns, r.Conn(conn, history.Caller{Name: fmt.Sprint("client ", len(conns)), Session: w.proxy.Name}))
		return conns[len(conns)-1]
	}
	const idle, stalled = 500, 40
	reached := make(chan error, idle)
	for range idle / 50 {
		conn := dial()
		for range 50 {
			wg.Go(func() {
				reached <- harness.Tail(ctx, conn, bigRecords, func(rec *logv1.Record) bool { return rec.GetOffset() < bigRecords+1 })
			})
		}
	}
	for range stalled {
		stream, err := logv1.NewLogClient(dial()).ConsumeStream(ctx, &logv1.ConsumeRequest{})
		require.NoError(t, err)
		_, err = stream.Header()
		require.NoError(t, err)
	}
	produceSmall := func() {
		_, err := logv1.NewLogClient(small).Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("small")}})
		require.NoError(t, err)
	}
	produceSmall()
	begun := time.Now()
	leader := w.leader()
	require.NoError(t, leader.Kill())
	produceSmall()
	t.Logf("%s without a leader, with %d idle streams and %d that do not read", time.Since(begun).Round(time.Millisecond), idle, stalled)
	for range idle {
		require.NoError(t, <-reached)
	}
	rss := w.gauge(w.proxy.Admin, "process_resident_memory_bytes")
	t.Logf("the proxy has %.0f MiB resident", rss/(1<<20))
	if !testutil.Race {
		require.Less(t, rss, float64(stalled*5<<20+100<<20), "an unread stream buffers no more than its flow-control windows")
	}
	require.NoError(t, leader.Process.Start())
	require.NoError(t, w.NodeReady(w.ctx, leader))

	// Clients that leave at any moment of any call.
	var leaving sync.WaitGroup
	for i := range 32 {
		conn := conns[i%len(conns)]
		leaving.Go(func() {
			client := logv1.NewLogClient(conn)
			for range 30 {
				call, cancelCall := context.WithTimeout(ctx, rand.N(20*time.Millisecond))
				switch rand.IntN(5) {
				case 0:
					_, _ = client.Produce(call, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("left")}})
				case 1:
					_, _ = client.Consume(call, &logv1.ConsumeRequest{Offset: bigRecords + uint64(rand.IntN(1000))})
				case 2:
					if s, err := client.ConsumeStream(call, &logv1.ConsumeRequest{Offset: bigRecords}); err == nil {
						_, _ = s.Recv()
					}
				case 3:
					if s, err := client.ProduceStream(call); err == nil {
						for s.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("left")}}) == nil {
						}
					}
				case 4:
					_, _ = client.GetOffsets(call, &logv1.GetOffsetsRequest{})
				}
				cancelCall()
			}
		})
	}
	leaving.Wait()
	produceSmall()
	cancel()
	wg.Wait()
	for _, conn := range closers {
		require.NoError(t, conn.Close())
	}
	w.until("the goroutines that served the clients have ended", func() error {
		for _, n := range w.Nodes {
			if left := w.gauge(n.Admin, "go_goroutines"); left > 250 {
				return fmt.Errorf("%s has %.0f goroutines", n.Name, left)
			}
		}
		if left := w.gauge(w.proxy.Admin, "go_goroutines"); left > before+30 {
			return fmt.Errorf("the proxy has %.0f goroutines, %.0f before", left, before)
		}
		return nil
	})
	produceSmall()
	// A batch that the proxy has already sent may still be in flight after its client has left. A later record marks
	// the end of the log to check.
	resp, err := logv1.NewLogClient(small).Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("last")}})
	require.NoError(t, err)
	w.verifyHistory(r, bigRecords, resp.GetOffset()+1)
}
