package produce

import (
	"context"
	"io"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/apierr"
)

// ackStream forwards each one-byte acknowledgement to a channel.
type ackStream struct {
	grpc.ServerStream
	sent chan byte
}

func (s ackStream) SendMsg(m any) error {
	s.sent <- m.(burst.Message).Encode().Materialize()[0]
	return nil
}

// fakePendingBatch is a PendingBatch whose outcome the test decides.
type fakePendingBatch struct {
	done chan struct{}
	err  error
}

func (p *fakePendingBatch) Done() <-chan struct{}           { return p.done }
func (p *fakePendingBatch) Result() (replica.Result, error) { return replica.Result{}, p.err }

func TestGatheredAcknowledgementsWaitForNoLaterBatch(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		p := newPipeline(5, 50, nil, stages{ack: func(_ []byte, b submission, _ replica.Result) ([]byte, error) { return []byte{byte(b.number)}, nil }})
		var batches []*fakePendingBatch
		p.submit = func(write) (submission, error) {
			batches = append(batches, &fakePendingBatch{done: make(chan struct{})})
			return submission{pending: batches[len(batches)-1]}, nil
		}
		for range 5 {
			p.slots <- struct{}{}
			require.True(t, p.byteBudget.TryAcquire(10) && p.trySubmit(write{}, 10))
		}
		stream, ended := ackStream{sent: make(chan byte, 5)}, make(chan error, 1)
		sent := func() (numbers []byte) {
			synctest.Wait()
			for range len(stream.sent) {
				numbers = append(numbers, <-stream.sent)
			}
			return numbers
		}

		close(batches[0].done)
		close(batches[1].done)
		close(batches[3].done)
		go func() { ended <- p.acknowledge(t.Context(), call.NewSender(stream)) }()
		require.Equal(t, []byte{1, 2}, sent())
		require.Len(t, p.slots, 3)
		require.True(t, p.byteBudget.TryAcquire(20))
		require.False(t, p.byteBudget.TryAcquire(1))

		batches[4].err = io.EOF // as the outcome of a batch, EOF is not a clean end of the stream
		close(batches[4].done)
		close(batches[2].done)
		require.Equal(t, []byte{3, 4}, sent())
		require.ErrorIs(t, <-ended, apierr.OutcomeUnknown{})
	})
}

// A stream allocates its window only when it is used, because thousands of streams may be idle.
func TestAnIdleProduceStreamIsSmall(t *testing.T) {
	const streams = 100
	var kept []*pipeline               // puts the pipelines on the heap
	minBytes := uint64(math.MaxUint64) // the minimum of several tries, since other goroutines' allocations count too
	for range 5 {
		allocated := testutil.Allocated(func() {
			for range streams {
				kept = append(kept[:0], newPipeline(produceWindow, produceBytes, nil, stages{}))
			}
		})
		minBytes = min(minBytes, allocated/streams)
	}
	require.Less(t, minBytes, uint64(2<<10))
}

func TestNothingIsSubmittedAfterAStreamEnds(t *testing.T) {
	p := newPipeline(3, 1<<20, nil, stages{submit: func(write) (submission, error) {
		t.Error("a batch was submitted")
		return submission{}, nil
	}})
	p.end(io.EOF)
	for range 3 {
		require.False(t, p.trySubmit(write{}, 0))
	}
}

func TestABacklogNarrowsTheWindow(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const batch = 1 << 20
		isBacklogged := false
		p := newPipeline(appendWindow, appendBytes, nil, stages{isBacklogged: func() bool { return isBacklogged }, backlogBytes: backloggedBytes})
		isAdmitted := func(cost int64) bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return p.acquire(ctx, cost) == nil
		}
		for range 5 {
			require.True(t, isAdmitted(batch))
		}
		isBacklogged = true
		p.byteBudget.Release(4 * batch)
		require.False(t, isAdmitted(batch))
		require.True(t, isAdmitted(backloggedBytes-batch))
		p.byteBudget.Release(backloggedBytes)
		require.True(t, isAdmitted(appendBytes), "a stream with nothing in flight never waits")
	})
}
