package replica_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// submitAndWait submits a batch to a leader and returns the verdict.
func (n *node) submitAndWait(b replica.Batch) (replica.Result, error) {
	p, err := n.r.Submit(b)
	if err != nil {
		return replica.Result{}, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	return p.Wait(ctx)
}

func sequenced(p byte, epoch uint32, seq uint64, msgs ...string) replica.Batch {
	return replica.WithRecords(replica.Batch{Sequence: replica.Sequence{Producer: [16]byte{p}, PrincipalHash: 1, Epoch: epoch, FirstSeq: seq}, Count: uint32(len(msgs)), Timestamp: 1}, replica.Framed(msgs...))
}

// I4: a window of five batches is sent again while the first copies are still passing through Raft. It is
// appended once, and all copies get the same offsets.
func TestRepeatedBatchesInFlightAreAppendedOnce(t *testing.T) {
	t.Parallel()
	c := boot(t, 3, nil)
	l := c.leader()
	for round := range uint64(20) {
		var window []replica.Batch
		for i := range uint64(5) {
			window = append(window, sequenced(1, 0, round*10+i*2, fmt.Sprint(round, i, "a"), fmt.Sprint(round, i, "b")))
		}
		keyed := replica.WithKey(batchOf("keyed"), record.Key{7, byte(round)})
		window = append(window, keyed)
		var pending []*replica.PendingBatch
		for range 3 {
			for _, b := range window {
				p, err := l.r.Submit(b)
				require.NoError(t, err)
				pending = append(pending, p)
			}
		}
		first := make([]replica.Result, len(window))
		for i, p := range pending {
			res, err := p.Result()
			require.NoError(t, err)
			if i < len(window) {
				require.False(t, res.Duplicate)
				first[i] = res
				continue
			}
			require.True(t, res.Duplicate)
			want := first[i%len(window)]
			require.GreaterOrEqual(t, res.Position, want.Position, "the repeat may be in a later entry")
			res.Duplicate, res.Position = false, want.Position
			require.Equal(t, want, withOnePart(res))
		}
		require.Equal(t, (round+1)*11, l.r.Log().Visible())
	}
}

// history holds batches that were appended once and are sent again, with the verdicts that they must get.
type history struct {
	t       *testing.T
	batches []replica.Batch  // one producer's batches, in sequence
	results []replica.Result // their results when they were first appended
	keyed   replica.Batch
	keyedAt uint64
}

func makeHistory(c *cluster) *history {
	h := &history{t: c.t.(*testing.T), keyed: batchOf("keyed")}
	h.keyed.Parts[0].Key = [16]byte{9}
	first := func(b replica.Batch) replica.Result {
		res, err := c.leader().submitAndWait(b)
		require.NoError(c.t, err)
		require.False(c.t, res.Duplicate)
		return res
	}
	first(sequenced(1, 3, 0, "older epoch"))
	for i := range uint64(7) {
		b := sequenced(1, 4, i*2, fmt.Sprint(i, "a"), fmt.Sprint(i, "b"))
		h.batches = append(h.batches, b)
		h.results = append(h.results, first(b))
	}
	h.keyedAt = uint64(first(h.keyed).FirstOffset)
	return h
}

// repeat sends all batches again to the leader l, and checks the verdicts.
func (h *history) repeat(l *node, when string) {
	h.t.Helper()
	end := l.r.Log().Visible()
	var gap apierr.SequenceGap
	var fenced apierr.Fenced
	var unknown apierr.UnknownProducer
	for i, b := range h.batches {
		res, err := l.submitAndWait(b)
		if i < len(h.batches)-5 {
			require.ErrorAs(h.t, err, &gap, "%s: batch %d is outside the window", when, i)
			require.Equal(h.t, uint64(14), gap.Want)
			continue
		}
		require.NoError(h.t, err, "%s: batch %d", when, i)
		want := h.results[i]
		want.Duplicate = true
		require.GreaterOrEqual(h.t, res.Position, want.Position)
		want.Position = res.Position
		require.Equal(h.t, withOnePart(want), res, "%s: batch %d", when, i)
		// A batch with one record fewer or one more differs from the appended one, and is refused.
		for _, msgs := range [][]string{{"x"}, {"x", "y", "z"}} {
			_, err = l.submitAndWait(sequenced(1, 4, b.FirstSeq, msgs...))
			require.ErrorAs(h.t, err, &gap, "%s: batch %d with other bounds", when, i)
		}
	}
	res, err := l.submitAndWait(h.keyed)
	require.NoError(h.t, err, when)
	require.Equal(h.t, withOnePart(replica.Result{FirstOffset: record.Offset(h.keyedAt), Count: 1, Duplicate: true, Position: res.Position}), res, when)
	elsewhere := h.keyed // the client's repeat, through another proxy's producer
	elsewhere.Producer, elsewhere.PrincipalHash = [16]byte{2, byte(end), byte(len(when))}, 2
	res, err = l.submitAndWait(elsewhere)
	require.NoError(h.t, err, when)
	require.Equal(h.t, withOnePart(replica.Result{FirstOffset: record.Offset(h.keyedAt), Count: 1, Duplicate: true, Position: res.Position}), res, when)
	_, err = l.submitAndWait(sequenced(1, 4, 15, "gap"))
	require.ErrorAs(h.t, err, &gap, when)
	_, err = l.submitAndWait(sequenced(1, 3, 1, "older epoch"))
	require.ErrorAs(h.t, err, &fenced, when)
	require.Equal(h.t, uint32(4), fenced.Epoch)
	foreign := sequenced(1, 5, 0, "another principal's")
	foreign.PrincipalHash = 2
	_, err = l.submitAndWait(foreign)
	require.ErrorAs(h.t, err, &unknown, when)
	_, err = l.submitAndWait(sequenced(99, 0, 4, "never heard of"))
	require.ErrorAs(h.t, err, &unknown, when)
	require.Equal(h.t, end, l.r.Log().Visible(), "%s: no repeated or refused batch was appended", when)
}

// I4: every leader recognises a repeat: after a failover, and after a restart from the log or from a
// checkpoint. So does a node that lagged so far that it got only a checkpoint, without the records.
func TestRepeatsAreRecognisedForEver(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		ctx := context.Background()
		c := boot(t, 3, nil)
		next := uint64(0)
		put := func(k int) {
			for range k {
				c.produce([16]byte{50}, next, fmt.Sprint("other ", next))
				next++
			}
		}
		checkpoint := func() { c.checkpoint(c.leader().r.Log().Visible()) }
		put(5)
		checkpoint()
		lagging := c.followers()[0]
		require.NoError(t, lagging.stop())

		h := makeHistory(c)
		h.repeat(c.leader(), "at once")

		old := c.leader()
		for _, n := range c.others(old) {
			n.await("ready", isReady)
		}
		require.NoError(t, old.r.Transfer(ctx, ""))
		for c.leader() == old { // until the old leader has noticed that it no longer leads
			<-old.r.Changes()
		}
		h.repeat(c.leader(), "by the next leader")

		restart := func() {
			up := c.up()
			for _, n := range up {
				_ = n.stop()
			}
			for _, n := range up {
				n.start()
			}
		}
		restart()
		h.repeat(c.leader(), "after a restart over the log")
		checkpoint()
		restart()
		h.repeat(c.leader(), "after a restart over a checkpoint")

		for range 3 {
			put(10)
			checkpoint()
		}
		lowest := c.leader().r.Log().Visible() - 1
		require.Greater(t, lowest, h.keyedAt)
		put(1)
		checkpoint()
		require.NoError(t, c.leader().r.SetLowest(ctx, record.Position(lowest)))
		for _, n := range c.up() {
			c.eventually(func() bool { return n.retainedFrom() == lowest && n.r.Log().Start().Offset > h.keyedAt }, "%s: start of the log moves", n.id)
		}
		h.repeat(c.leader(), "after the records were given up")

		lagging.start()
		lagging.awaitNext(c.leader().r.Log().Visible())
		require.Greater(t, lagging.r.Log().Start().Offset, h.keyedAt, "the node installed a checkpoint")
		lagging.await("ready", isReady)
		require.NoError(t, c.leader().r.Transfer(ctx, lagging.id))
		lagging.await("leads", func(v replica.View) bool { return v.IsLeader })
		h.repeat(lagging, "by a node that had it installed")
		res, err := lagging.submitAndWait(sequenced(1, 4, 14, "goes on"))
		require.NoError(t, err)
		require.False(t, res.Duplicate)
		c.awaitEqual()
	})
}

// The batches that make the machine forget the producer are still in flight when its first batch comes again.
func TestAResendCountsTheProducersAheadOfIt(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		l := boot(t, 3, nil).leader()
		for round, others := range []int{4095, 4096} {
			first, before := sequenced(byte(1+round), 0, 0, "first"), record.Position(l.r.Log().Visible())
			want, err := l.submitAndWait(first)
			require.NoError(t, err)
			for i := range others {
				b := sequenced(0, 0, 0, "other")
				copy(b.Producer[:], fmt.Sprint(round, i))
				_, err := l.r.Submit(b)
				require.NoError(t, err)
			}
			first.SentAt = &before
			got, err := l.submitAndWait(first)
			if others == 4096 {
				require.ErrorAs(t, err, new(apierr.UnknownProducer))
				continue
			}
			require.NoError(t, err)
			require.Equal(t, want.FirstOffset, got.FirstOffset)
		}
	})
}

// A leader that is still storing its first entry cannot count the producers in its predecessor's last entries.
func TestOnlyALeaderThatAppliedItsTermTakesAResend(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		resend := sequenced(1, 0, 0, "first")
		resend.SentAt = new(record.Position)
		var watching atomic.Bool
		early := make(chan error, 1)
		c := newCluster(t, nil)
		c.onOpen = func(_ string, r *replica.Replica) {
			r.BeforeStoring(func() {
				if !watching.Load() {
					return
				}
				if _, err := r.Submit(resend); !errors.As(err, new(*replica.NotLeaderError)) && watching.Swap(false) {
					early <- err
				}
			})
		}
		c.boot(3)
		old := c.leader()
		_, err := old.submitAndWait(sequenced(1, 0, 0, "first"))
		require.NoError(t, err)
		require.NoError(t, old.stop())
		watching.Store(true)
		require.ErrorIs(t, <-early, apierr.Draining{})

		got, err := c.leader().submitAndWait(resend)
		require.NoError(t, err)
		require.True(t, got.Duplicate)
	})
}
