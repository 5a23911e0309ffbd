package e2e_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// startTwoProxies starts a cluster and two proxies of one principal, with a client of each.
func startTwoProxies(t *testing.T) (w *world, proxies [2]*harness.Proxy, clients [2]logv1.LogClient) {
	w = prepare(t, nil)
	for i := range proxies {
		p, err := w.AddProxy("principal = \"app\"\n")
		require.NoError(t, err)
		conn := w.naiveTo(p)
		proxies[i], clients[i] = p, logv1.NewLogClient(conn)
	}
	w.up()
	return w, proxies, clients
}

// P3: proxies are killed under load, again and again. Clients with request ids retry unanswered requests
// through any proxy until they get an answer. Each record is in the log once, at its acknowledged offset, and
// in its client's order.
func TestProxiesKilledUnderLoad(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w, proxies, clients := startTwoProxies(t)
	const producers = 16
	var repeated atomic.Int64
	acked := make([][]uint64, producers)
	stop := make(chan struct{})
	var wg sync.WaitGroup
	for p := range producers {
		wg.Go(func() {
			try := p
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				case <-time.After(rand.N(30 * time.Millisecond)): // leaves CPU for other tests
				}
				for first := true; ; first = false {
					ctx, cancel := context.WithTimeout(w.ctx, 5*time.Second)
					ctx = metadata.AppendToOutgoingContext(ctx, "logd-request-id", fmt.Sprintf("%d/%d", p, i))
					resp, err := clients[try%2].Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: harness.Value(uint64(p)<<32|uint64(i), nil)}})
					cancel()
					if !first {
						repeated.Add(1)
					}
					if err == nil {
						acked[p] = append(acked[p], resp.GetOffset())
						break
					}
					if w.ctx.Err() != nil {
						t.Errorf("producer %d, record %d: %v", p, i, err)
						return
					}
					try++
					w.pause(10 * time.Millisecond) // both connections may be down
				}
			}
		})
	}
	for round := range 8 {
		w.pause(300*time.Millisecond + rand.N(700*time.Millisecond))
		require.NoError(t, proxies[round%2].Kill())
		w.pause(rand.N(300 * time.Millisecond))
		require.NoError(t, proxies[round%2].Start())
		require.NoError(t, w.ProxyReady(w.ctx, proxies[round%2]))
	}
	close(stop)
	wg.Wait()
	require.Positive(t, repeated.Load(), "no call was in flight when its proxy was killed")

	next := w.nextOffset("client")
	total := 0
	for p, offsets := range acked {
		total += len(offsets)
		for i := 1; i < len(offsets); i++ {
			require.Less(t, offsets[i-1], offsets[i], "producer %d", p)
		}
	}
	require.EqualValues(t, total, next, "the log has each acknowledged record exactly once")
	for _, n := range w.Nodes {
		err := harness.Tail(w.ctx, w.dial("client", n), 0, func(rec *logv1.Record) bool {
			num, err := harness.Number(rec.GetValue())
			require.NoError(t, err, n.Name)
			require.Equal(t, acked[num>>32][uint32(num)], rec.GetOffset(), "%s: record %d of producer %d", n.Name, uint32(num), num>>32)
			return rec.GetOffset()+1 < next
		})
		require.NoError(t, err, n.Name)
	}
	t.Logf("%d records of %d producers, %d calls repeated", total, producers, repeated.Load())
}

// The limit of P3: if a proxy dies before it responds, and the client retries the request without a request id, the
// record is in the log twice. docs/guarantees.md says so.
func TestWithoutARequestIDAtLeastOnce(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w, proxies, clients := startTwoProxies(t)
	conn, dropReplies := w.dialLossy(proxies[0].Addr)
	lossy := logv1.NewLogClient(conn)
	rec := &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("once or twice")}}
	_, err := lossy.Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("first")}}, grpc.WaitForReady(true))
	require.NoError(t, err)
	dropReplies.Store(true)
	ctx, cancel := context.WithCancel(w.ctx)
	result := make(chan error, 1)
	go func() {
		_, err := lossy.Produce(ctx, rec)
		result <- err
	}()
	w.awaitCommitted(1)
	require.NoError(t, proxies[0].Kill())
	cancel()
	require.Error(t, <-result, "the client must not receive the response")
	resp, err := clients[1].Produce(w.ctx, rec)
	require.NoError(t, err)
	require.EqualValues(t, 2, resp.GetOffset())
	for offset := range uint64(2) {
		got, err := clients[1].Consume(w.ctx, &logv1.ConsumeRequest{Offset: 1 + offset, Linearizable: true})
		require.NoError(t, err)
		require.Equal(t, "once or twice", string(got.GetRecord().GetValue()))
	}
}
