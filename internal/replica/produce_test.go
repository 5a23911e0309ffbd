package replica_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

func batchOf(msg string) replica.Batch {
	return replica.LegacyBatch(1, replica.Framed(msg), 1)
}

// withOnePart adds the part that the result of a legacy batch has.
func withOnePart(r replica.Result) replica.Result {
	r.Parts = []replica.PartResult{{Offset: r.FirstOffset, Duplicate: r.Duplicate}}
	return r
}

func TestSubmitRefusals(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		l := c.leader()
		var invalid *record.InvalidError
		for name, b := range map[string]replica.Batch{
			"no parts":           {},
			"no records":         replica.LegacyBatch(0, nil, 0),
			"legacy for a topic": {Legacy: true, Count: 1, Parts: forTopic("a", "x").Parts},
			"cut short":          replica.LegacyBatch(2, replica.Framed("a"), 0),
			"too large":          replica.LegacyBatch(1, replica.Framed(string(make([]byte, entry.MaxBatchBytes))), 0),
			"keyed pair":         replica.WithKey(replica.LegacyBatch(2, replica.Framed("a", "b"), 0), [16]byte{1}),
			"sequence overflow":  replica.WithRecords(replica.Batch{Count: 1, Sequence: replica.Sequence{FirstSeq: ^uint64(0)}}, replica.Framed("a")),
		} {
			_, err := l.r.Submit(b)
			require.ErrorAs(t, err, &invalid, name)
		}
		for _, n := range c.others(l) {
			n.await("knows the leader", func(v replica.View) bool { return v.LeaderID == l.id })
			_, err := n.r.Submit(batchOf("a"))
			var notLeader *replica.NotLeaderError
			require.ErrorAs(t, err, &notLeader)
			require.Equal(t, l.id, notLeader.LeaderID)
			require.Equal(t, l.r.View().Term, notLeader.Term)
		}
		require.Zero(t, l.r.Log().Visible())
	})
}

// I4: the state machine's refusals reach the producer as typed errors.
func TestVerdictsReachTheProducer(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 1, nil)
		l := c.leader()
		submit := func(b replica.Batch) (replica.Result, error) {
			p, err := l.r.Submit(b)
			require.NoError(t, err)
			return p.Wait(context.Background())
		}
		seq := func(epoch uint32, first uint64) replica.Batch {
			b := batchOf("x")
			b.Producer, b.PrincipalHash, b.Epoch, b.FirstSeq = [16]byte{1}, 1, epoch, first
			return b
		}
		_, err := submit(seq(1, 5))
		var unknown apierr.UnknownProducer
		require.ErrorAs(t, err, &unknown)
		_, err = submit(seq(1, 0))
		require.NoError(t, err)
		_, err = submit(seq(1, 3))
		var gap apierr.SequenceGap
		require.ErrorAs(t, err, &gap)
		require.Equal(t, apierr.SequenceGap{Want: 1, Got: 3}, gap)
		_, err = submit(seq(0, 1))
		var fenced apierr.Fenced
		require.ErrorAs(t, err, &fenced)
		require.Equal(t, uint32(1), fenced.Epoch)
		res, err := submit(seq(1, 0))
		require.NoError(t, err)
		require.Equal(t, withOnePart(replica.Result{FirstOffset: 0, Count: 1, Duplicate: true, Position: 1}), res)
		keyed := batchOf("\n\x01x") // a record with the value x
		keyed.Parts[0].Key = [16]byte{7}
		res, err = submit(keyed)
		require.NoError(t, err)
		require.Equal(t, withOnePart(replica.Result{FirstOffset: 1, Count: 1, Position: 2}), res)
		_, err = submit(replica.WithKey(batchOf("\n\x01y"), record.Key{7}))
		require.Equal(t, apierr.RequestIDReused{Offset: 1}, err)
		res, err = submit(keyed)
		require.NoError(t, err)
		require.Equal(t, withOnePart(replica.Result{FirstOffset: 1, Count: 1, Duplicate: true, Position: 2}), res)
		require.Equal(t, uint64(2), l.r.Log().Visible(), "refused and repeated batches leave no holes")
	})
}

// Group commit: concurrent produces share entries, and keep their order.
func TestConcurrentProducesShareEntries(t *testing.T) {
	t.Parallel()
	c := boot(t, 3, nil)
	l := c.leader()
	before := l.r.Stats().LastIndex
	var pending []*replica.PendingBatch
	for i := range 2000 {
		p, err := l.r.Submit(batchOf(fmt.Sprintf("record %d", i)))
		require.NoError(t, err)
		pending = append(pending, p)
	}
	for i, p := range pending {
		res, err := p.Result()
		require.NoError(t, err)
		require.EqualValues(t, uint64(i), res.FirstOffset)
	}
	used := l.r.Stats().LastIndex - before
	t.Logf("2000 produces in %d entries", used)
	require.Less(t, used, uint64(1000))
	c.requireNumbered(2000)
	require.Zero(t, l.r.Stats().InFlight)
}

// I12: the bytes waiting and in flight are bounded.
func TestOverload(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, func(cfg *replica.Config) { cfg.MaxInFlightBytes = 64 << 10 })
		l := c.leader()
		for _, n := range c.others(l) {
			require.NoError(t, n.stop())
		}
		var accepted int
		var overloaded apierr.Overloaded
		var pending []*replica.PendingBatch
		for {
			p, err := l.r.Submit(batchOf(string(make([]byte, 8<<10))))
			if err != nil {
				require.ErrorAs(t, err, &overloaded)
				require.Positive(t, overloaded.RetryAfter)
				break
			}
			accepted++
			pending = append(pending, p)
		}
		require.Equal(t, 7, accepted)
		for i := range 2 {
			for _, id := range []string{nodeID(1), nodeID(2), nodeID(3)} {
				if n := c.node(id); n.r == nil && i == 0 {
					n.start()
				}
			}
		}
		for _, p := range pending {
			<-p.Done() // acknowledged, or of unknown outcome: the leader lost its followers
		}
		c.produce([16]byte{1}, 0, "after")
	})
}

// I13: every waiting batch ends with a result or an error, whatever happens to Raft.
func TestOutcomesWhenRaftStops(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		l := c.leader()
		c.produce([16]byte{1}, 0, "first")
		for _, n := range c.others(l) {
			require.NoError(t, n.stop())
		}
		before := l.r.Log().Last()
		var pending []*replica.PendingBatch
		for i := range 100 {
			p, err := l.r.Submit(batchOf(fmt.Sprint(i)))
			if err == nil {
				pending = append(pending, p)
			}
		}
		// Wait until the leader has stored a proposal, or its lease has ended.
		c.eventually(func() bool { return l.r.Log().Last() > before || l.r.View().State != replica.StateLeader }, "proposed")
		proposed := l.r.Log().Last() > before
		require.NoError(t, l.stop())
		unknown := 0
		for _, p := range pending {
			_, err := p.Result()
			var notLeader *replica.NotLeaderError
			switch {
			case errors.Is(err, apierr.OutcomeUnknown{}):
				unknown++
			default:
				require.ErrorAs(t, err, &notLeader)
			}
		}
		require.Equal(t, proposed && len(pending) > 0, unknown > 0)
	})
}

// I13: a leadership transfer leaves no batch with an unknown outcome.
func TestTransferDrainsFirst(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		for round := range 3 {
			l := c.leader()
			target := c.others(l)[0]
			target.await("ready", isReady)
			var pending []*replica.PendingBatch
			for i := range 200 {
				p, err := l.r.Submit(batchOf(fmt.Sprintf("%d/%d", round, i)))
				require.NoError(t, err)
				pending = append(pending, p)
			}
			require.NoError(t, l.r.Transfer(context.Background(), target.id))
			for _, p := range pending {
				_, err := p.Result()
				require.NoError(t, err)
			}
			target.await("leads", func(v replica.View) bool { return v.IsLeader })
			var notLeader *replica.NotLeaderError
			require.ErrorAs(t, l.r.Transfer(context.Background(), ""), &notLeader)
		}
		c.awaitEqual()
		c.close()
	})
}

func TestTransferThatFailsSaysWhy(t *testing.T) {
	t.Parallel()
	t.Run("no other voter", func(t *testing.T) {
		t.Parallel()
		require.ErrorIs(t, boot(t, 1, nil).leader().r.Transfer(context.Background(), ""), replica.ErrNoOtherVoter)
	})
	t.Run("the target is gone", func(t *testing.T) {
		t.Parallel()
		c := boot(t, 3, nil)
		l := c.leader()
		n := c.others(l)[0]
		require.NoError(t, n.stop())
		var failed apierr.Failed
		require.ErrorAs(t, l.r.Transfer(context.Background(), n.id), &failed)
		require.True(t, l.r.View().IsLeader)
	})
}

// I25: the leader still accepts records after repeated attempts to transfer leadership to a voter that is behind and
// down.
func TestTransferToAnAbsentVoterLeavesTheLeaderWorking(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		l := c.leader()
		n := c.others(l)[0]
		require.NoError(t, n.stop())
		c.produce([16]byte{1}, 0, "which it has not got")
		for range 3 {
			var failed apierr.Failed
			require.ErrorAs(t, l.r.Transfer(context.Background(), n.id), &failed)
			require.ErrorContains(t, failed, n.id+" ")
		}
		p, err := l.r.Submit(batchOf("after"))
		require.NoError(t, err)
		_, err = p.Result()
		require.NoError(t, err)
	})
}

// A transfer without a target goes to a voter that responds, even if an absent voter has as much of the log.
func TestTransferGoesToAVoterThatAnswers(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		for i := range 2 {
			c := boot(t, 3, nil)
			l := c.leader()
			c.produce([16]byte{1}, 0, "all have it")
			others := c.others(l)
			for _, n := range others {
				n.awaitNext(l.r.Log().Visible())
			}
			require.NoError(t, others[i].stop())
			require.NoError(t, l.r.Transfer(context.Background(), ""))
			others[1-i].await("leads", func(v replica.View) bool { return v.IsLeader })
		}
	})
}

func TestDrain(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		l := c.leader()
		p, err := l.r.Submit(batchOf("last"))
		require.NoError(t, err)
		require.NoError(t, l.r.Drain(context.Background()))
		_, err = p.Result()
		require.NoError(t, err)
		_, err = l.r.Submit(batchOf("more"))
		require.ErrorIs(t, err, apierr.Draining{})
		l.await("draining", func(v replica.View) bool { return v.Draining })
		require.NoError(t, l.r.Transfer(context.Background(), ""))
	})
}

func TestWaitPosition(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		ctx := context.Background()
		c.produce([16]byte{1}, 0, "a", "b")
		l := c.leader()
		var unknown apierr.PositionUnknown
		var behind apierr.Behind
		require.NoError(t, l.r.WaitPosition(ctx, 0, 0))
		require.NoError(t, l.r.WaitPosition(ctx, 2, 0))
		require.ErrorAs(t, l.r.WaitPosition(ctx, 3, time.Millisecond), &unknown)
		require.EqualValues(t, 2, unknown.Visible)
		require.ErrorAs(t, l.r.WaitPosition(ctx, ^record.Position(0), time.Millisecond), &unknown)
		n := c.others(l)[0]
		require.NoError(t, n.r.WaitPosition(ctx, 2, testTimeout))
		require.ErrorAs(t, n.r.WaitPosition(ctx, 3, time.Millisecond), &behind)
		require.EqualValues(t, 2, behind.Visible)
		waiting := make(chan error, 1)
		go func() { waiting <- n.r.WaitPosition(ctx, 3, testTimeout) }()
		canceled, cancel := context.WithCancelCause(ctx)
		cancel(errors.New("client went away"))
		require.EqualError(t, n.r.WaitPosition(canceled, 9, testTimeout), "client went away")
		c.produce([16]byte{1}, 2, "c")
		require.NoError(t, <-waiting)
	})
}
