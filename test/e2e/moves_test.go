package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"hash/crc64"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

// movingTail is a consume stream that the proxy moves between nodes, which the client must not notice. It records what
// it has read, and why it ended.
type movingTail struct {
	next atomic.Uint64 // the offset after the last one it has read
	sum  atomic.Uint64 // the checksum of all values that it has read
	err  chan error    // capacity 1
}

var crcTable = crc64.MakeTable(crc64.ECMA)

func updateChecksum(s uint64, value []byte) uint64 { return crc64.Update(s, crcTable, value) }

// TestStreamsMove makes streams move from node to node: nodes are killed, stopped and drained, leaders change,
// and in a long run connections reach their age limit. Some of the streams share one fetch, and the others have
// their own. No stream sees an error, a gap or a duplicate, and all read exactly what the log has.
//
// LOGD_MOVES=1000 runs until there have been that many moves. Without it the test lasts 20 seconds.
// LOGD_MOVES_SEED repeats a run's order of events.
func TestStreamsMove(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	const shared, unshared = 10, 30
	length, moves, limit := 20*time.Second, 0.0, 4*time.Minute
	if v := os.Getenv("LOGD_MOVES"); v != "" {
		n, err := strconv.Atoi(v)
		require.NoError(t, err)
		length, moves, limit = 0, float64(n), time.Hour
	}
	seed := testutil.Seed(t, "LOGD_MOVES_SEED", uint64(time.Now().UnixNano()))
	rng := rand.New(rand.NewPCG(seed, 1))

	w := prepareFor(t, nil, limit)
	for _, n := range w.Nodes {
		appendConfig(t, n, "limits { connection_age = \"5s\" }\n")
	}
	w.up()

	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	var streams []*movingTail
	conn := w.naive()
	for i := range shared + unshared {
		ctx := ctx
		if i >= shared { // streams with different keys do not share
			ctx = metadata.AppendToOutgoingContext(ctx, "logd-routing-key", strconv.Itoa(i))
		}
		m := &movingTail{err: make(chan error, 1)}
		streams = append(streams, m)
		wg.Go(func() {
			m.err <- harness.Tail(ctx, conn, 0, func(rec *logv1.Record) bool {
				m.sum.Store(updateChecksum(m.sum.Load(), rec.GetValue()))
				m.next.Store(rec.GetOffset() + 1)
				return true
			})
		})
	}
	checkStreams := func() error {
		for i, m := range streams {
			select {
			case err := <-m.err:
				return harness.Permanent(fmt.Errorf("stream %d, at %d: %w", i, m.next.Load(), err))
			default:
			}
		}
		return nil
	}

	awaitStreams := func(next uint64) {
		t.Helper()
		w.until("the streams have caught up", func() error {
			for i, m := range streams {
				if at := m.next.Load(); at < next {
					return errors.Join(checkStreams(), fmt.Errorf("stream %d is at %d of %d", i, at, next))
				}
			}
			return checkStreams()
		})
	}

	// Produce up to 40 records per second.
	var acked atomic.Uint64
	stop, stopped := make(chan struct{}), make(chan error, 1)
	wg.Go(func() {
		client := logv1.NewLogClient(w.naive())
		for i := 0; ; i++ {
			select {
			case <-stop:
				stopped <- nil
				return
			default:
			}
			resp, err := client.Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(strconv.Itoa(i))}})
			if err == nil && resp.GetOffset() != uint64(i) {
				err = fmt.Errorf("record %d is at %d", i, resp.GetOffset())
			}
			if err != nil {
				stopped <- err
				return
			}
			acked.Store(resp.GetOffset() + 1)
			harness.Sleep(ctx, 25*time.Millisecond)
		}
	})

	moveCount := func() float64 { return w.gauge(w.proxy.Admin, "logproxy_forward_stream_resumes_total") }
	movesByKind, events := map[string]float64{}, map[string]int{}
	for end := time.Now().Add(length); time.Now().Before(end) || moveCount() < moves; {
		before := moveCount()
		n := w.Nodes[rng.IntN(len(w.Nodes))]
		down := time.Duration(rng.IntN(1000)) * time.Millisecond
		kind := []string{"killed", "stopped", "drained", "leader changed", "aged"}[rng.IntN(5)]
		switch kind {
		case "killed":
			require.NoError(t, n.Kill())
			w.pause(down)
			require.NoError(t, n.Process.Start())
		case "stopped":
			w.suspend(time.Second+down, n.Process)
		case "drained":
			w.stop(n)
			require.NoError(t, n.Process.Start())
		case "leader changed":
			w.transferToRandomNode(rng)
		case "aged":
			// After a connection has reached its age limit, a node keeps its streams open for another minute. Only a
			// long run waits for that, and only once.
			if moves > 0 && events[kind] == 0 {
				w.until("a connection has reached its age limit", func() error {
					if moveCount() == before {
						return errors.New("no stream has moved")
					}
					return nil
				})
			}
		}
		w.until(n.Name+" is ready", func() error { return errors.Join(checkStreams(), w.NodeReady(w.ctx, n)) })
		awaitStreams(acked.Load())
		events[kind]++
		movesByKind[kind] += moveCount() - before
	}
	close(stop)
	require.NoError(t, <-stopped)
	next := acked.Load()
	recs, err := w.ReadNode(w.ctx, w.leader(), next)
	require.NoError(t, err)
	want := uint64(0)
	for _, rec := range recs {
		want = updateChecksum(want, rec.GetValue())
	}
	awaitStreams(next)
	for i, m := range streams {
		require.Equal(t, next, m.next.Load(), "stream %d", i)
		require.Equal(t, want, m.sum.Load(), "stream %d", i)
	}
	require.Zero(t, w.gauge(w.proxy.Admin, "logproxy_forward_stream_resume_failed_total"))
	require.EqualValues(t, shared+unshared, w.gauge(w.proxy.Admin, "logproxy_forward_tails"))
	w.until("the streams without a routing key share one fetch", func() error {
		if n := w.gauge(w.proxy.Admin, "logproxy_forward_tail_fetches"); n != unshared+1 {
			return fmt.Errorf("%v fetches", n)
		}
		return nil
	})
	t.Logf("%d records, %.0f moves of %d fetches (%d streams); events %v, moves by event %v; %.0f stalls",
		next, moveCount(), unshared+1, shared+unshared, events, movesByKind, w.gauge(w.proxy.Admin, "logproxy_forward_stream_stalls_total"))
}
