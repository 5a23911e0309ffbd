package batcher

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// slowCommit stands in for Raft: each entry is committed a fixed time after it was
// proposed.
type slowCommit struct {
	latency time.Duration

	mu          sync.Mutex
	inFlight    int   // guarded by mu
	maxInFlight int   // the most entries in flight at once so far; guarded by mu
	entries     []int // batches in each entry; guarded by mu
}

func (s *slowCommit) apply(payload []byte) raft.ApplyFuture {
	batches := 0
	_ = entry.Batches(payload, func(h *entry.Batch) { batches += int(h.Count) })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight++
	s.maxInFlight = max(s.maxInFlight, s.inFlight)
	s.entries = append(s.entries, batches)
	return &slowFuture{commit: s, at: time.Now().Add(s.latency)}
}

type slowFuture struct {
	commit *slowCommit
	at     time.Time
}

func (f *slowFuture) Error() error {
	time.Sleep(time.Until(f.at))
	f.commit.mu.Lock()
	defer f.commit.mu.Unlock()
	f.commit.inFlight--
	return nil
}

func (f *slowFuture) Response() any {
	return &ApplyResult{Outcomes: make([]machine.Outcome, MaxEntriesInFlight)}
}
func (f *slowFuture) Index() uint64 { return 1 }

// withBatcher runs a test in virtual time, with a batcher whose entries each take the given time to commit.
func withBatcher(t *testing.T, latency time.Duration, test func(t *testing.T, b *Batcher, s *slowCommit)) {
	testutil.Bubble(t, func(t *testing.T) {
		s := &slowCommit{latency: latency}
		stop := make(chan struct{})
		b := New(Config{Apply: s.apply, NotLeader: func() error { return raft.ErrNotLeader }, MaxBytes: 1 << 30, Stop: stop, Metrics: NewMetrics(nil)})
		var running sync.WaitGroup
		running.Go(b.Run)
		defer running.Wait()
		defer close(stop)
		test(t, b, s)
	})
}

// produceOne submits a batch and returns how long its response took.
func produceOne(t *testing.T, b *Batcher, value string) time.Duration {
	began := time.Now()
	p, err := b.Submit(withRecords(Batch{Count: 1}, records(value)))
	require.NoError(t, err)
	<-p.done
	return time.Since(began)
}

// Producers that send again as soon as they get responses share each successive entry. No producer waits for
// other producers' entries that follow its own.
func TestSmallEntriesAreNotInFlightTogether(t *testing.T) {
	withBatcher(t, 4*time.Millisecond, func(t *testing.T, b *Batcher, s *slowCommit) {
		const producers, rounds = 64, 20
		var all sync.WaitGroup
		for i := range producers {
			all.Go(func() {
				time.Sleep(time.Duration(i) * 100 * time.Microsecond) // they begin at different times
				for range rounds {
					produceOne(t, b, "x")
					time.Sleep(time.Duration(i%5) * 50 * time.Microsecond)
				}
			})
		}
		all.Wait()
		require.Equal(t, 1, s.maxInFlight)
		require.Less(t, len(s.entries), 2*rounds, "%v", s.entries)
	})
}

// A new term fails only the batches whose check ran in an earlier term, wherever they are in the queue.
func TestNewTermFailsBatchesCheckedInAnEarlierTerm(t *testing.T) {
	withBatcher(t, time.Millisecond, func(t *testing.T, b *Batcher, s *slowCommit) {
		var term emptyState
		b.cfg.Term, b.cfg.State = term.Load, &term
		want := make(map[*PendingBatch]error)
		submit := func(sentAt *record.Position, outcome error) {
			p, err := b.Submit(withRecords(Batch{Sequence: Sequence{SentAt: sentAt, Producer: [16]byte{1}}, Count: 1}, records("x")))
			require.NoError(t, err)
			want[p] = outcome
			synctest.Wait()
		}
		resent := new(record.Position)
		term.Store(1)
		submit(resent, nil) // in flight; the others wait
		submit(nil, nil)
		submit(resent, apierr.OutcomeUnknown{})
		submit(resent, apierr.OutcomeUnknown{})
		term.Store(3)
		submit(resent, nil)
		for p, outcome := range want {
			_, err := p.Result()
			require.Equal(t, outcome, err)
		}
		require.Equal(t, []int{1, 1, 1}, s.entries)
		require.Zero(t, b.Load())
		require.Empty(t, b.inFlight.producers)
	})
}

// I32: a queued batch with a request id and a done mark fails if the term changes. Another leader may have used the
// request id for other records. The machine would then mark the input as done without appending its output.
func TestADoneWithARequestIDDoesNotOutliveItsTerm(t *testing.T) {
	withBatcher(t, time.Millisecond, func(t *testing.T, b *Batcher, s *slowCommit) {
		var term emptyState
		b.cfg.Term, b.cfg.State = term.Load, &term
		term.Store(1)
		_, err := b.Submit(withRecords(Batch{Count: 1}, records("in flight")))
		require.NoError(t, err)
		synctest.Wait()
		queued, err := b.Submit(Batch{Count: 1, Parts: []record.Part{
			{Topic: "out", Count: 1, Records: records("x"), Key: record.Key{1}, Done: new(record.Mark)},
		}})
		require.NoError(t, err)
		term.Store(3)
		_, err = queued.Result()
		require.ErrorIs(t, err, apierr.OutcomeUnknown{})
		require.Equal(t, []int{1}, s.entries)
	})
}

// Entries that fill up during a commit wait for it, and then share the next round with a last, partial entry.
func TestEntriesAreProposedInRounds(t *testing.T) {
	const latency = 4 * time.Millisecond
	withBatcher(t, latency, func(t *testing.T, b *Batcher, _ *slowCommit) {
		full := string(make([]byte, entry.FullBytes))
		values := append(slices.Repeat([]string{full}, 1+4+2), "small")
		rounds := make([]int, len(values))
		var all sync.WaitGroup
		for i, value := range values {
			all.Go(func() { rounds[i] = int(produceOne(t, b, value) / latency) })
			synctest.Wait()
		}
		began := time.Now()
		all.Wait()
		require.Equal(t, []int{1, 2, 2, 2, 2, 3, 3, 3}, rounds)
		require.Equal(t, 3*latency, time.Since(began), "a round with a full entry waits for no more batches")
	})
}

// I39
func TestRoundsGrowOnlyWhileTheyAreQuick(t *testing.T) {
	for _, tc := range []struct {
		latency             time.Duration
		batchBytes, entries int
	}{
		{10 * time.Millisecond, 250 << 10, 16},
		{10 * time.Millisecond, 1000 << 10, 4},
		{10 * time.Millisecond, entry.MaxBatchBytes - 100, 3}, // a fourth would need another request
		{200 * time.Millisecond, entry.FullBytes, 4},
	} {
		withBatcher(t, tc.latency, func(t *testing.T, b *Batcher, s *slowCommit) {
			b.fullRound.Target = 150 * time.Millisecond
			batch := withRecords(Batch{Count: 1}, records(string(make([]byte, tc.batchBytes))))
			for range 3 * MaxRoundBytes / tc.batchBytes {
				_, err := b.Submit(batch)
				require.NoError(t, err)
			}
			require.NoError(t, b.WaitDrained(t.Context()))
			require.Equal(t, tc.entries, s.maxInFlight, "%+v", tc)
		})
	}
}

// After a round of five batches in two entries, the next round waits for five batches, or until an entry is full.
func TestARoundWaitsForTheProducersOfTheLastOne(t *testing.T) {
	const latency, pause = 4 * time.Millisecond, 100 * time.Microsecond
	full := string(make([]byte, entry.FullBytes))
	for _, next := range [][]string{{"a", "b", "c", "d", "e"}, {"a", full}} {
		withBatcher(t, latency, func(t *testing.T, b *Batcher, _ *slowCommit) {
			var producers sync.WaitGroup
			for _, value := range []string{"ahead", "w", "x", "y", "z", full} {
				producers.Go(func() { produceOne(t, b, value) })
				synctest.Wait()
			}
			producers.Wait()
			waits := make([]time.Duration, len(next))
			for i, value := range next {
				producers.Go(func() { waits[i] = produceOne(t, b, value) - latency })
				time.Sleep(pause)
			}
			producers.Wait()
			require.Equal(t, time.Duration(len(next)-1)*pause, waits[0], "the round begins with the last of %d batches", len(next))
		})
	}
}

// A lone record waits for others for at most a quarter of a commit, and at most a millisecond, however many
// batches got their responses together before. The next record does not wait at all.
func TestALoneRecordHardlyWaits(t *testing.T) {
	for _, latency := range []time.Duration{800 * time.Microsecond, 4 * time.Millisecond, 100 * time.Millisecond} {
		withBatcher(t, latency, func(t *testing.T, b *Batcher, s *slowCommit) {
			require.Equal(t, latency, produceOne(t, b, "first"), "nothing to wait for")
			require.Equal(t, latency, produceOne(t, b, "second"), "no wait: every answered producer has sent again")
			var producers sync.WaitGroup
			producers.Go(func() { produceOne(t, b, "ahead") })
			synctest.Wait() // it is in flight, so that the others share the next entry
			for range 64 {
				producers.Go(func() { produceOne(t, b, "crowd") })
			}
			producers.Wait()
			require.Equal(t, latency+min(latency/4, maxGatherDelay), produceOne(t, b, "alone"))
			for range gatherSkips {
				require.Equal(t, latency, produceOne(t, b, "next"))
			}
			time.Sleep(time.Second)
			require.Equal(t, latency, produceOne(t, b, "later"))
			require.Equal(t, 1, s.maxInFlight)
		})
	}
}
