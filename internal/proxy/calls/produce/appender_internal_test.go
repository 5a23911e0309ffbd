package produce

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// The waiting records of a stream do not expire while a batch with earlier ones is being built.
// Otherwise the client would hear that the earlier ones were not sent either, and then they
// would be appended. (../DESIGN.md X21)
func TestNothingExpiresBehindABatchBeingBuilt(t *testing.T) {
	a := newManualAppender(t, Config{})
	a.svc.relay.HoldTimeout = time.Nanosecond
	l := newLane()
	queue := func() {
		rec := []byte("r")
		require.True(t, l.admit(t.Context(), len(rec), 10, 1000))
		require.NoError(t, a.enqueue(&op{lane: l, rec: rec, buf: mem.SliceBuffer(rec), size: len(rec), done: make(chan struct{}, 1)}, nil))
	}
	queue()
	a.mu.Lock()
	b := a.takeBatch(admitAll, new(results)) // as the sender does just before it builds the batch
	a.setStalled(1)
	a.mu.Unlock()
	queue()
	now := a.svc.now() + int64(time.Hour)
	require.Equal(t, now+int64(expireStep), a.expire(now), "the next scan follows after expireStep")
	l.mu.Lock()
	require.NoError(t, l.err)
	l.mu.Unlock()

	b.build(a.producer, a.epoch)
	a.mu.Lock()
	b.built, b.sent = true, true
	a.mu.Unlock()
	require.NoError(t, a.acknowledge(&nodev1.AppendResponse{Count: 1, Parts: []*nodev1.PartResult{{Offset: 7}}}, "a"))
	a.mu.Lock()
	a.setStalled(1)
	a.mu.Unlock()
	a.expire(now)
	outcomes, err := l.takeOutcomes(nil)
	require.Len(t, outcomes, 1)
	require.EqualValues(t, 7, outcomes[0].offset)
	require.Error(t, err, "the waiting record expires after the acknowledged one")
}

// After a long idle time, the acknowledgement timeout does not fire for a batch that is still being built. Otherwise
// the stream to the leader would end and be opened again needlessly. (../DESIGN.md X22)
func TestIdleTimeDoesNotCountTowardsTheAckTimeout(t *testing.T) {
	a := newManualAppender(t, Config{})
	a.lastAck = a.svc.now() - 2*int64(a.svc.cfg.AckTimeout)
	s := &appendStream{a: a, began: a.lastAck}
	rec := []byte("r")
	require.NoError(t, a.enqueue(&op{rec: rec, buf: mem.SliceBuffer(rec), size: len(rec), done: make(chan struct{}, 1)}, nil))
	var res results
	b := a.takeBatch(admitAll, &res) // as the sender does, and then builds it
	_, cause := a.check(s)
	require.NoError(t, cause)
	b.sentAt -= 2 * int64(a.svc.cfg.AckTimeout)
	_, cause = a.check(s)
	require.ErrorIs(t, cause, errAckTimeout, "the timeout fires once the batch itself is old enough")
}

// namedUpstream is an upstream that only has an id.
type namedUpstream struct {
	route.Upstream
	id string
}

func (n namedUpstream) ID() string { return n.id }

// If no batch is in flight, the goroutine that queues a record sends it. A call that waits
// alone then does not wait for the sender to wake up. (../DESIGN.md X16)
func TestALoneCallIsSentOnItsOwnGoroutine(t *testing.T) {
	a := newManualAppender(t, Config{})
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	cs := &countingStream{ctx: ctx}
	s := &appendStream{a: a, up: namedUpstream{id: "a"}, ctx: ctx, cancel: cancel, cs: cs}
	queue := func(n int) {
		t.Helper()
		for range n {
			rec := []byte("r")
			o := &op{rec: rec, buf: mem.SliceBuffer(rec), size: len(rec), done: make(chan struct{}, 1)}
			require.NoError(t, a.enqueue(o, nil))
		}
	}
	acknowledge := func() {
		t.Helper()
		b := a.inflight[0]
		require.NoError(t, a.acknowledge(&nodev1.AppendResponse{FirstSequence: b.first, Count: b.count, Parts: []*nodev1.PartResult{{}}}, "a"))
	}
	requireSent := func(sent int, woken bool) {
		t.Helper()
		require.Equal(t, sent, cs.n)
		select {
		case <-a.wakeSender:
			require.True(t, woken, "the sender is woken")
		default:
			require.False(t, woken, "the sender is not woken")
		}
	}
	a.senderIdle, a.stream = true, s // as when the sender sleeps
	queue(1)
	requireSent(1, false)
	require.True(t, a.inflight[0].sent)
	queue(1) // a batch is in flight, so the sender sends it
	requireSent(1, true)
	s.sendMu.Lock()
	s.sendNow()
	requireSent(2, false)
	acknowledge()
	acknowledge()

	s.sendMu.Lock() // the sender is at work
	a.senderIdle = true
	queue(1)
	requireSent(2, true)
	s.sendNow()
	requireSent(3, false)
	acknowledge()

	a.peakRecords.observe(gatherThreshold, a.svc.now()) // more records are expected, so the sender batches them
	a.senderIdle = true
	queue(1)
	requireSent(3, true)
	s.sendMu.Lock()
	s.sendNow()
	acknowledge()
	a.peakRecords = peak{}

	cancel(errLeaderChanged)
	a.senderIdle = true
	queue(1)
	requireSent(4, true)
	a.stream = nil
	require.Empty(t, a.inflight, "no batch is built for a cancelled stream")
}

// countingStream counts the batches that are sent on a stream.
type countingStream struct {
	grpc.ClientStream
	ctx context.Context // the stream's
	n   int
}

func (s *countingStream) SendMsg(m any) error {
	s.n++
	m.(*relay.EncodedMessage).Data.Free()
	return s.ctx.Err()
}
