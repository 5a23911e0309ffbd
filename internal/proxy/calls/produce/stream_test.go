package produce_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// After one failure every later record of the stream fails, and none is appended.
func TestProduceStreamStopsAtTheFirstFailure(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.MaxRecordBytes = 1000 })
	t.Run("a record too large", func(t *testing.T) {
		s, err := p.ProduceStream(forwardtest.Context(t, 10*time.Second))
		require.NoError(t, err)
		require.NoError(t, s.Send(forwardtest.Request("s0")))
		require.NoError(t, s.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: make([]byte, 2000)}}))
		_ = s.Send(forwardtest.Request("s2"))
		resp, err := s.Recv()
		require.NoError(t, err)
		require.EqualValues(t, 0, resp.Offset)
		_, err = s.Recv()
		forwardtest.RequireReason(t, apierr.ReasonInvalid, err)
		require.Equal(t, []string{"s0"}, c.Values())
	})
	t.Run("an unknown outcome", func(t *testing.T) {
		n := c.Nodes["a"]
		first := make(chan struct{})
		n.Set(func() {
			n.OnAcked = func(*nodev1.AppendRequest) error { c.Lead(""); close(first); return forwardtest.ErrCut }
		})
		s, err := p.ProduceStream(forwardtest.Context(t, 10*time.Second))
		require.NoError(t, err)
		require.NoError(t, s.Send(forwardtest.Request("u0")))
		<-first
		n.Set(func() { n.OnAcked = nil })
		for i := range 100 {
			_ = s.Send(forwardtest.Request(fmt.Sprint("later", i)))
		}
		forgetProducers(c)
		c.Lead("a")
		_, err = s.Recv()
		forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, err)
		_, err = p.Produce(forwardtest.Context(t, 10*time.Second), forwardtest.Request("other"))
		require.NoError(t, err)
		require.Equal(t, []string{"s0", "u0", "other"}, c.Values())
	})
}

// The records of batches that a leader has certainly refused return to their places in the
// queue.
func TestRecalledRecordsKeepTheirOrder(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.BatchBytes = 100 })
	n := c.Nodes["a"]
	n.Freeze()
	refusals := 0
	n.OnAppend = func(*nodev1.AppendRequest) error {
		refusals++
		if refusals <= 5 {
			return apierr.Draining{}
		}
		return nil
	}
	s, err := p.ProduceStream(forwardtest.Context(t, 20*time.Second))
	require.NoError(t, err)
	const total = 500
	for i := range total {
		require.NoError(t, s.Send(forwardtest.Request(strconv.Itoa(i))))
	}
	awaitHeld(t, p, total)
	n.Thaw()
	for i := range total {
		resp, err := s.Recv()
		require.NoError(t, err)
		require.EqualValues(t, i, resp.Offset)
	}
	for i, v := range c.Values() {
		require.Equal(t, strconv.Itoa(i), v)
	}
	require.Zero(t, p.Metric("batches_duplicate_total"))
}

func TestProduceStreamIsBackpressured(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.HoldRecords = 20; cfg.Produce.StreamRecords = 8 })
	s, err := p.ProduceStream(forwardtest.Context(t, 20*time.Second))
	require.NoError(t, err)
	const n = 500
	go func() {
		for i := range n {
			if s.Send(forwardtest.Request(strconv.Itoa(i))) != nil {
				return
			}
		}
		_ = s.CloseSend()
	}()
	c.Lead("a")
	for i := range n {
		resp, err := s.Recv()
		require.NoError(t, err)
		require.EqualValues(t, i, resp.Offset)
	}
	for _, b := range c.Batches {
		require.LessOrEqual(t, b, 8)
	}
}

func TestIdleStreamCloses(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) { cfg.Produce.IdleTimeout = 20 * time.Millisecond })
	n := c.Nodes["a"]
	for i := range 3 {
		_, err := p.Produce(forwardtest.Context(t, 10*time.Second), forwardtest.Request(strconv.Itoa(i)))
		require.NoError(t, err)
		require.Eventually(t, func() bool { return n.InFlight() == 0 }, 10*time.Second, time.Millisecond)
	}
	require.Len(t, c.Values(), 3)
	require.Len(t, c.Producers, 1) // the proxy keeps its producer id
}

func TestAppendersAreBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
			cfg.Produce.MaxAppenders = 3
			cfg.Produce.IdleTimeout = 300 * time.Millisecond
			cfg.Relay.Principal = func(ctx context.Context) (string, error) {
				v := metadata.ValueFromIncomingContext(ctx, "test-principal")
				if len(v) == 0 {
					return "", apierr.Unauthenticated{Why: "no identity"}
				}
				return v[0], nil
			}
		})
		for i := range 3 {
			_, err := p.Produce(forwardtest.Context(t, 10*time.Second, "test-principal", strconv.Itoa(i)), forwardtest.Request("x"))
			require.NoError(t, err)
		}
		_, err := p.Produce(forwardtest.Context(t, 10*time.Second, "test-principal", "one too many"), forwardtest.Request("x"))
		forwardtest.RequireReason(t, apierr.ReasonOverloaded, err)
		require.Eventually(t, func() bool {
			_, err := p.Produce(forwardtest.Context(t, 10*time.Second, "test-principal", "later"), forwardtest.Request("x"))
			return err == nil
		}, 10*time.Second, 5*time.Millisecond)
		_, err = p.Produce(forwardtest.Context(t, 10*time.Second), forwardtest.Request("x"))
		require.Equal(t, codes.Unauthenticated, status.Code(err))
	})
}

func TestCloseFailsHeldCallsAndStreams(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	p := forwardtest.NewProxy(t, c, nil)
	got := forwardtest.ProduceAsync(t, p, "x")
	s, err := p.ProduceStream(forwardtest.Context(t, 10*time.Second))
	require.NoError(t, err)
	p.Stop()
	require.Error(t, <-got)
	_, err = s.Recv()
	require.Error(t, err)
	require.False(t, errors.Is(err, io.EOF))
}

func TestEndStreams(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	p := forwardtest.NewProxy(t, c, nil)
	ps, err := p.ProduceStream(forwardtest.Context(t, 10*time.Second))
	require.NoError(t, err)
	require.NoError(t, ps.Send(forwardtest.Request("x")))
	_, err = ps.Recv()
	require.NoError(t, err)
	cs, err := p.ConsumeStream(forwardtest.Context(t, 10*time.Second), &logv1.ConsumeRequest{Offset: 1})
	require.NoError(t, err)
	_, err = cs.Header()
	require.NoError(t, err)
	p.Forwarder.EndStreams()
	_, err = ps.Recv()
	forwardtest.RequireReason(t, apierr.ReasonDraining, err)
	_, err = cs.Recv()
	forwardtest.RequireReason(t, apierr.ReasonDraining, err)
}

// Records that are still held when streams are ended get the outcome that the proxy knows.
func TestEndStreamsGivesHeldRecordsTheirOutcome(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		p := forwardtest.NewProxy(t, c, nil)
		start := func() (<-chan error, logv1.Log_ProduceStreamClient) {
			s, err := p.ProduceStream(forwardtest.Context(t, 20*time.Second))
			require.NoError(t, err)
			require.NoError(t, s.Send(forwardtest.Request("stream")))
			return forwardtest.ProduceAsync(t, p, "unary"), s
		}
		never, neverStream := start()
		awaitHeld(t, p, 2)
		p.Forwarder.EndStreams()
		forwardtest.RequireReason(t, apierr.ReasonNotSent, <-never)
		_, err := neverStream.Recv()
		forwardtest.RequireReason(t, apierr.ReasonDraining, err)
		require.Empty(t, c.Values())

		c = forwardtest.NewCluster(t, "a")
		c.Lead("a")
		p = forwardtest.NewProxy(t, c, nil)
		c.Nodes["a"].Freeze()
		taken, takenStream := start()
		awaitHeld(t, p, 2)
		synctest.Wait() // both are sent
		p.Forwarder.EndStreams()
		forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, <-taken)
		_, err = takenStream.Recv()
		forwardtest.RequireReason(t, apierr.ReasonOutcomeUnknown, err)
	})
}

// A stream above its share waits for as long as the leader acknowledges records.
func TestAStreamOutlastsAShrinkingShare(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a")
		c.Lead("a")
		c.Nodes["a"].OnAppend = func(*nodev1.AppendRequest) error {
			time.Sleep(200 * time.Millisecond)
			return nil
		}
		p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
			cfg.Produce.HoldRecords = 400
			cfg.Produce.BatchBytes = 1
		})
		const records = 110
		var wg sync.WaitGroup
		for range 4 {
			s, err := p.ProduceStream(t.Context())
			require.NoError(t, err)
			for range records {
				require.NoError(t, s.Send(forwardtest.Request("v")))
			}
			require.NoError(t, s.CloseSend())
			synctest.Wait()
			wg.Go(func() {
				for err == nil {
					_, err = s.Recv()
				}
				assert.ErrorIs(t, err, io.EOF)
			})
		}
		wg.Wait()
		require.Len(t, c.Values(), 4*records)
	})
}
