package replica_test

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/apierr"
)

// unit is a fifth of the time between announcements. These tests announce more often than the default.
const unit = 200 * time.Millisecond

// withDivergenceCluster runs f over three nodes in virtual time, whose tables hold some producers and request ids.
func withDivergenceCluster(t *testing.T, conf func(*replica.Config), f func(*sim)) {
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, func(cfg *replica.Config) {
			cfg.Heartbeat, cfg.AnnounceInterval = 300*time.Millisecond, 5*unit
			if conf != nil {
				conf(cfg)
			}
		})
		s := newSim(c, rand.New(rand.NewPCG(1, 0)))
		for i := range byte(20) {
			s.put([16]byte{1 + i%3})
		}
		for i := range byte(32) {
			s.putKeyed(1 + i)
		}
		f(s)
		c.close()
	})
}

// putKeyed puts a record with a request id.
func (s *sim) putKeyed(k byte) {
	x, err := s.leader().r.Submit(replica.WithKey(replica.LegacyBatch(1, replica.Framed("keyed"), 0), [16]byte{k}))
	require.NoError(s.t, err)
	_, err = x.Result()
	require.NoError(s.t, err)
}

// produceFor keeps the cluster busy for a while.
func (s *sim) produceFor(d time.Duration) {
	for until := time.Now().Add(d); time.Now().Before(until); time.Sleep(100 * time.Millisecond) {
		s.put([16]byte{1})
	}
}

func (s *sim) follower() *node {
	l := s.leader()
	for _, n := range s.ordered() {
		if n != l {
			return n
		}
	}
	s.t.Fatal("no follower")
	return nil
}

// awaitEnd waits for a node's Run to return, stops the node, and returns Run's error. It returns nil on timeout.
func (s *sim) awaitEnd(n *node, within time.Duration) error {
	select {
	case err := <-n.ended:
		n.ended <- err // put it back, because n.stop reads it too
		require.Equal(s.t, err, n.stop())
		return err
	case <-time.After(within):
		return nil
	}
}

// requireDiverged checks that a node stopped itself because it diverged, and that it cannot start again.
func (s *sim) requireDiverged(n *node, votes int) {
	s.t.Helper()
	err := s.awaitEnd(n, 20*unit)
	var fatal *replica.FatalError
	require.ErrorAs(s.t, err, &fatal, n.id)
	var diverged *datadir.DivergenceError
	require.ErrorAs(s.t, err, &diverged)
	require.Equal(s.t, n.id, diverged.Node)
	require.Equal(s.t, votes, diverged.Votes)
	require.Equal(s.t, 3, diverged.Voters)
	require.NotEqual(s.t, diverged.Own, diverged.Majority)
	// Its data is not used again.
	var again *datadir.DivergenceError
	_, err = replica.Open(replica.Config{ID: n.id, FS: n.fs, Dir: "data"})
	require.ErrorAs(s.t, err, &again)
	require.Equal(s.t, diverged.Index, again.Index)
}

func TestEqualNodesAgree(t *testing.T) {
	t.Parallel()
	withDivergenceCluster(t, nil, func(s *sim) {
		s.produceFor(30 * unit)
		for _, n := range s.ordered() {
			agree, differ, unknown := n.r.Compared()
			require.GreaterOrEqual(s.t, agree, 4, n.id)
			require.Zero(s.t, differ, n.id)
			require.Zero(s.t, unknown, n.id)
		}
		// An idle cluster stops announcing once it has announced its last state.
		time.Sleep(15 * unit)
		last := s.leader().r.Stats().LastIndex
		time.Sleep(20 * unit)
		require.Equal(s.t, last, s.leader().r.Stats().LastIndex)
		agree, _, _ := s.follower().r.Compared()
		s.put([16]byte{1})
		time.Sleep(20 * unit)
		require.Equal(s.t, last+3, s.leader().r.Stats().LastIndex, "a record, and two announcements")
		more, _, _ := s.follower().r.Compared()
		require.Equal(s.t, agree+2, more)
	})
}

// I17: if a bit flips anywhere in a follower's state, the follower stops and the others continue.
func TestADivergedFollowerStops(t *testing.T) {
	t.Parallel()
	for _, what := range []string{"hash", "sequence", "window", "principal", "bytes", "key"} {
		t.Run(what, func(t *testing.T) {
			withDivergenceCluster(t, nil, func(s *sim) {
				s.produceFor(6 * unit)
				n := s.follower()
				n.r.Flip(what)
				s.produceFor(11 * unit)
				s.requireDiverged(n, 2)
				s.produceFor(5 * unit)
				s.check()
				require.Len(s.t, s.ordered(), 2)
			})
		})
	}
}

// A leader that diverged hands over and stops.
func TestADivergedLeaderStops(t *testing.T) {
	t.Parallel()
	withDivergenceCluster(t, nil, func(s *sim) {
		s.produceFor(6 * unit)
		l := s.leader()
		term := l.r.View().Term
		l.r.Flip("hash")
		s.put([16]byte{2})
		for begin := time.Now(); len(l.ended) == 0 && time.Since(begin) < 20*unit; {
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(100 * time.Millisecond) // less than an election would need to begin
		led := false
		for _, n := range s.ordered() {
			led = led || n != l && n.r.View().IsLeader
		}
		require.True(s.t, led, "the leader transfers leadership before it stops")
		s.requireDiverged(l, 2)
		next := s.leader()
		require.NotEqual(s.t, l, next)
		require.Equal(s.t, term+1, next.r.View().Term, "the transfer causes the only election")
		s.produceFor(5 * unit)
		s.check()
	})
}

// Without the detector a diverged node goes on for ever.
func TestWithoutTheDetectorADivergedNodeGoesOn(t *testing.T) {
	t.Parallel()
	withDivergenceCluster(t, func(cfg *replica.Config) { cfg.AnnounceInterval = -1 }, func(s *sim) {
		s.produceFor(6 * unit)
		n := s.follower()
		n.r.Flip("hash")
		s.produceFor(20 * unit)
		require.NoError(s.t, s.awaitEnd(n, 20*unit))
		require.NotEqual(s.t, s.leader().r.Stats().Hash, n.r.Stats().Hash)
	})
}

// If no two of three nodes agree, there is no majority, and all stop.
func TestAllNodesStopIfAllStatesDiffer(t *testing.T) {
	t.Parallel()
	withDivergenceCluster(t, nil, func(s *sim) {
		s.produceFor(6 * unit)
		all := s.ordered()
		all[0].r.Flip("hash")
		all[1].r.Flip("other hash")
		time.Sleep(100 * time.Millisecond)
		s.tryProduceFor(20 * unit)
		for _, n := range all {
			s.requireDiverged(n, 0)
		}
	})
}

// tryProduceFor submits records to all nodes for a while, and tolerates errors. It notes acknowledged records in acked,
// and counts them and the refusals with apierr.Draining.
func (s *sim) tryProduceFor(d time.Duration) (accepted, refused int) {
	for until := time.Now().Add(d); time.Now().Before(until); time.Sleep(100 * time.Millisecond) {
		for _, n := range s.ordered() {
			x, err := n.r.Submit(replica.LegacyBatch(1, replica.Framed("offered"), 0))
			if err == nil {
				var res replica.Result
				res, err = x.Wait(s.t.Context())
				if err == nil {
					s.acked[uint64(res.FirstOffset)] = "offered"
					accepted++
				}
			}
			if errors.Is(err, apierr.Draining{}) {
				refused++
			}
		}
	}
	return accepted, refused
}

// An unreachable voter delays the verdict. Until then the two nodes that differ take no batches and are not
// ready.
func TestAPartitionDelaysTheVerdict(t *testing.T) {
	t.Parallel()
	withDivergenceCluster(t, nil, func(s *sim) {
		s.produceFor(6 * unit)
		l, diverged := s.leader(), s.follower()
		var isolated *node
		for _, n := range s.ordered() {
			if n != l && n != diverged {
				isolated = n
			}
		}
		s.partition(isolated)
		s.produceFor(5 * unit)
		diverged.r.Flip("sequence")
		s.tryProduceFor(11 * unit)
		require.Equal(s.t, l, s.leader())
		require.True(s.t, l.r.IsInDoubt())
		require.True(s.t, diverged.r.IsInDoubt())
		accepted, refused := s.tryProduceFor(30 * unit)
		require.Zero(s.t, accepted)
		require.Positive(s.t, refused)
		for _, n := range []*node{l, diverged} {
			require.False(s.t, n.r.View().Ready, n.id)
			require.NoError(s.t, s.awaitEnd(n, 0))
		}
		s.heal()
		s.tryProduceFor(10 * unit)
		s.requireDiverged(diverged, 2)
		require.False(s.t, s.leader().r.IsInDoubt())
		s.produceFor(5 * unit)
		for _, n := range s.ordered() {
			n.await("ready again", isReady)
		}
		for off, m := range s.acked {
			if m == "offered" {
				delete(s.acked, off) // these records all have the same text
			}
		}
		s.check()
	})
}

// A node may be restored past an announced entry, from its own checkpoint or another's. It skips the comparison
// at that entry, and agrees from then on.
func TestANodeRestoredPastAnAnnouncementSkipsIt(t *testing.T) {
	t.Parallel()
	withDivergenceCluster(t, func(cfg *replica.Config) { cfg.CheckpointEntries = 40 }, func(s *sim) {
		s.produceFor(6 * unit)
		n := s.follower()
		require.NoError(s.t, n.r.Checkpoint())
		require.NoError(s.t, n.stop())
		n.start()
		s.produceFor(12 * unit)
		agree, differ, unknown := n.r.Compared()
		require.Positive(s.t, agree)
		require.Zero(s.t, differ)
		require.Positive(s.t, unknown)

		require.NoError(s.t, n.stop())
		s.produceFor(10 * unit)
		require.NoError(s.t, s.leader().r.SetLowest(s.t.Context(), s.leader().r.Stats().Next))
		s.produceFor(5 * unit)
		n.start()
		s.produceFor(11 * unit)
		require.NotZero(s.t, n.r.Log().Start().Index, "the node installed a checkpoint")
		agree, differ, _ = n.r.Compared()
		require.Positive(s.t, agree)
		require.Zero(s.t, differ)
		require.False(s.t, n.r.IsInDoubt())
		s.check()
	})
}

// Divergence in a checkpoint is found too, even if the node has just started from it and has no fingerprint to
// compare yet.
func TestADivergedCheckpointIsFound(t *testing.T) {
	t.Parallel()
	withDivergenceCluster(t, nil, func(s *sim) {
		s.produceFor(6 * unit)
		n := s.follower()
		n.r.Flip("sequence")
		require.NoError(s.t, n.r.Checkpoint())
		require.NoError(s.t, n.stop())
		n.start()
		s.produceFor(12 * unit)
		s.requireDiverged(n, 2)
		s.check()
	})
}

// CompareHash ignores the fingerprint of a stranger, does not take one voter for a majority, and gives no
// answer about a future entry.
func TestCompareHash(t *testing.T) {
	t.Parallel()
	withDivergenceCluster(t, nil, func(s *sim) {
		s.produceFor(12 * unit)
		l, other := s.leader(), s.follower()
		last := l.r.Stats().LastIndex
		var behind apierr.Behind
		_, _, err := l.r.CompareHash("n2", last+100, 1)
		require.ErrorAs(s.t, err, &behind)
		known, _, err := l.r.CompareHash("n2", 1, 1)
		require.NoError(s.t, err)
		require.False(s.t, known)
		var at, digest uint64
		for i := last; i > 0; i-- {
			if known, own, err := l.r.CompareHash("nobody", i, 1); err == nil && known {
				at, digest = i, own
				break
			}
		}
		require.NotZero(s.t, at)
		require.False(s.t, l.r.IsInDoubt(), "a non-member's fingerprint causes no doubt")
		known, same, err := l.r.CompareHash(identity.NameOf(other.id), at, digest)
		require.NoError(s.t, err)
		require.True(s.t, known)
		require.Equal(s.t, digest, same)
		require.False(s.t, l.r.IsInDoubt())

		known, _, err = l.r.CompareHash(identity.NameOf(other.id), at, digest+1)
		require.NoError(s.t, err)
		require.False(s.t, known, "a fingerprint of another version")
		require.False(s.t, l.r.IsInDoubt())
		_, _, err = l.r.CompareHash(identity.NameOf(other.id), at, digest+1<<20)
		require.NoError(s.t, err)
		s.produceFor(5 * unit)
		require.False(s.t, l.r.IsInDoubt(), "the third voter agrees with the leader")
		require.Len(s.t, s.ordered(), 3)
	})
}

// lastFingerprintIndex returns the index of the newest entry for which the node remembers its fingerprint.
func (n *node) lastFingerprintIndex() uint64 {
	n.c.t.Helper()
	for i := n.r.Stats().AppliedIndex; i > 0; i-- {
		if known, _, err := n.r.CompareHash("stranger", i, 1); err == nil && known {
			return i
		}
	}
	n.c.t.Fatalf("%s remembers no fingerprint", n.id)
	return 0
}

// A leader that is in doubt about an entry which the voters have forgotten asks again at the next entry that it
// announces. Nothing else would end its doubt.
func TestADoubtAboutAForgottenEntryEnds(t *testing.T) {
	t.Parallel()
	withDivergenceCluster(t, nil, func(s *sim) {
		s.produceFor(12 * time.Second)
		l, reporter := s.leader(), s.follower()
		index := l.lastFingerprintIndex()
		for _, n := range s.ordered() {
			if n == l {
				continue
			}
			n.awaitNext(l.r.Log().Visible())
			require.NoError(t, n.r.Checkpoint()) // it restarts from here, without its earlier fingerprints
			require.NoError(t, n.stop())
			n.start()
			s.produceFor(3 * time.Second)
		}
		require.Equal(t, l, s.leader())
		known, own, err := l.r.CompareHash(identity.NameOf(reporter.id), index, 1<<20|1)
		require.NoError(t, err)
		require.True(t, known)
		require.NotEqual(t, uint64(1<<20|1), own)
		require.True(t, l.r.IsInDoubt())
		time.Sleep(2*defaults.AnnounceInterval + 5*time.Second)
		require.False(t, l.r.IsInDoubt())
		require.True(t, l.r.View().Ready)
		s.produceFor(time.Second)
	})
}

// A doubt ends when its cause is gone, even though the voter that would decide it is away, and a leader
// receives no announcements but its own.
func TestADoubtEndsWithItsCause(t *testing.T) {
	t.Parallel()
	withDivergenceCluster(t, nil, func(s *sim) {
		s.produceFor(6 * unit)
		l, diverged := s.leader(), s.follower()
		for _, n := range s.ordered() {
			if n != l && n != diverged {
				s.partition(n)
			}
		}
		s.produceFor(5 * unit)
		diverged.r.Flip("principal")
		s.tryProduceFor(11 * unit)
		require.True(s.t, l.r.IsInDoubt())
		require.True(s.t, diverged.r.IsInDoubt())
		diverged.r.Flip("principal")
		for _, n := range []*node{l, diverged} {
			n.await("ready again", isReady)
			require.False(s.t, n.r.IsInDoubt(), n.id)
		}
		require.Equal(s.t, l, s.leader())
		s.heal()
		s.produceFor(5 * unit)
		require.Len(s.t, s.ordered(), 3)
	})
}

// A follower whose doubt no voter can resolve becomes ready again, even on an idle log. Its request for a comparison
// makes the leader announce its state.
func TestADoubtEndsOnAnIdleLog(t *testing.T) {
	t.Parallel()
	withDivergenceCluster(t, nil, func(s *sim) {
		s.produceFor(6 * unit)
		time.Sleep(40 * unit) // the announcements have ended
		n := s.follower()
		last := n.r.Log().Last()
		n.r.Doubt()
		n.await("in doubt", func(v replica.View) bool { return !v.Ready })
		n.await("ready again", isReady)
		require.False(s.t, n.r.IsInDoubt())
		time.Sleep(40 * unit)
		require.LessOrEqual(s.t, n.r.Log().Last(), last+4, "the announcements stop after the doubt ends")
	})
}
