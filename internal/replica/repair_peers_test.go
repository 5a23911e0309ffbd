package replica_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// flipAt finds data in a node's segments and flips one of its bits. If header is true, it flips a bit of the
// frame header instead.
func (n *node) flipAt(data []byte, header bool) {
	n.c.t.Helper()
	for _, name := range files(n.c.t, n.fs, ".seg") {
		b, err := vfs.ReadFile(n.fs, name)
		require.NoError(n.c.t, err)
		if at := bytes.Index(b, data); at >= 0 {
			if header {
				at -= 40 // the header's field for the entry index
			}
			require.NoError(n.c.t, n.fs.Corrupt(name, int64(at), 4))
			return
		}
	}
	require.Fail(n.c.t, "no such entry")
}

// bootFilled returns a cluster of three in which every node has the given number of records.
func bootFilled(t *testing.T, records int, conf func(*replica.Config)) *sim {
	return fill(boot(t, 3, conf), records)
}

// fill appends records to a cluster, and waits until every node has them.
func fill(c *cluster, records int) *sim {
	s := newSim(c, rand.New(rand.NewPCG(1, 0)))
	for range records {
		s.put([16]byte{1})
	}
	s.awaitEqual()
	return s
}

// followers returns the nodes that do not lead.
func (s *sim) followers() []*node {
	l := s.leader()
	return without(s.ordered(), l)
}

// A leader that reads a corrupt record transfers leadership before it repairs. Until then it answers reads of
// that record only with DataLoss, and serves the other records.
func TestADamagedLeaderStepsDownAndRepairs(t *testing.T) {
	t.Parallel()
	for _, header := range []bool{false, true} {
		t.Run(fmt.Sprintf("header %t", header), func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				s := bootFilled(t, 150, smallConfig)
				l := s.leader()
				e, err := l.r.Log().Entry(20)
				require.NoError(t, err)
				l.flipAt(e.Data, header)
				_, err = l.r.Log().Entry(20)
				var corrupt *commitlog.CorruptError
				require.ErrorAs(t, err, &corrupt, "a damaged entry is not served")
				lowest, next := l.r.Log().Lowest(), l.r.Log().Visible()
				served := 0
				for off := lowest; off < next; off++ {
					if b, err := l.r.Log().Read(off, 1); err == nil {
						require.Equal(t, s.acked[off], recordsOf(t, b[0])[off-b[0].FirstOffset])
						served++
					}
				}
				require.Greater(t, served, int(next-lowest)-20, "the rest is served")
				l.await("another node leads", func(v replica.View) bool { return v.LeaderID != "" && v.LeaderID != l.id })
				l.awaitRepair()
				s.put([16]byte{2})
				s.check()
				require.Equal(t, s.leader().allEntries(), l.allEntries())
				s.close()
			})
		})
	}
}

// A follower needs an entry that is corrupt on the leader. The leader keeps running, and the follower catches
// up.
func TestAFollowerCatchesUpDespiteDamageOnTheLeader(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := bootFilled(t, 20, smallConfig)
		behind := s.followers()[0]
		_ = behind.stop()
		for range 150 {
			s.put([16]byte{1})
		}
		l := s.leader()
		e, err := l.r.Log().Entry(40)
		require.NoError(t, err)
		l.flipAt(e.Data, false)
		behind.start()
		behind.awaitNext(l.r.Log().Visible())
		l.scanForDamage()
		l.awaitRepair()
		s.check()
		s.close()
	})
}

// Two nodes with corruption in different places repair each other, with the third away.
func TestDamagedNodesRepairEachOther(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := bootFilled(t, 150, func(cfg *replica.Config) {
			smallConfig(cfg)
			cfg.CheckpointEntries = 1 << 20 // so that no checkpoint covers any entry
		})
		first, second := s.followers()[0], s.followers()[1]
		third := s.leader()
		for _, n := range []*node{third, first, second} {
			_ = n.stop()
		}
		rng := rand.New(rand.NewPCG(7, 7))
		segs := files(t, first.fs, ".seg")
		damageFile(t, first.fs, segs[0], "truncate", rng)
		segs = files(t, second.fs, ".seg")
		damageFile(t, second.fs, segs[len(segs)-1], "zero", rng)
		require.NoError(t, second.fs.Remove(segs[len(segs)-2]))
		require.NoError(t, second.fs.SyncDir("data/log"))
		first.start()
		time.Sleep(5 * time.Second)
		require.Equal(t, replica.StateIdle, first.r.View().State, "without a peer, the damaged node does not run Raft")
		require.NotEmpty(t, first.r.WaitsFor())
		second.start()
		first.awaitRepair()
		second.awaitRepair()
		s.put([16]byte{2})
		third.start()
		s.check()
		s.close()
	})
}

// staleSource is a peer that responds to every request with altered entries, and reports none of them as committed.
type staleSource struct{ peerSource }

func (p staleSource) Entries(ctx context.Context, id string, first, last uint64, take func(repair.Extract) error) error {
	return p.peerSource.Entries(ctx, id, first, last, func(x repair.Extract) error {
		x.Commit = 0
		for i := range x.Entries {
			d := bytes.Clone(x.Entries[i].Data)
			if len(d) > 0 {
				d[len(d)-1] ^= 1
			}
			x.Entries[i].Data = d
		}
		if len(x.Entries) > 1 {
			x.Entries = x.Entries[:len(x.Entries)-1] // its entries end before the node's intact ones resume
		}
		if err := take(x); err != nil {
			return err
		}
		return fmt.Errorf("that is all")
	})
}

// A node takes a peer's entries only with a proof. Trusting the first peer that responds would put entries into
// the log that were never committed.
func TestEntriesAreTakenOnlyWithProof(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := bootFilled(t, 150, smallConfig)
		n, stalePeer := s.followers()[0], s.followers()[1]
		want := s.leader().allEntries()
		_ = n.stop()
		e, err := stalePeer.r.Log().Entry(20)
		require.NoError(t, err)
		n.flipAt(e.Data, true) // in the header, so that no local data identifies the entry
		s.conf = func(cfg *replica.Config) {
			smallConfig(cfg)
			cfg.Source = staleFirstSource{peerSource: peerSource{c: s.cluster, id: n.id}, stale: stalePeer.id}
		}
		n.start()
		n.scanForDamage()
		n.awaitRepair()
		got := n.allEntries()
		for i := range want {
			require.True(t, bytes.Equal(want[i].Data, got[i].Data), "entry %d", want[i].Index)
		}
		s.close()
	})
}

// staleFirstSource is a repair.Source that offers altered entries (see staleSource) before each honest peer's entries.
type staleFirstSource struct {
	peerSource
	stale string
}

func (p staleFirstSource) Entries(ctx context.Context, id string, first, last uint64, take func(repair.Extract) error) error {
	if id != p.stale {
		// The honest peers are asked after the stale one.
		if err := (staleSource{p.peerSource}).Entries(ctx, p.stale, first, last, take); err != nil && ctx.Err() != nil {
			return err
		}
	}
	return p.peerSource.Entries(ctx, id, first, last, take)
}

// An old leader has corruption in a tail that no other node got. It cuts the tail off only after the others have
// shown that they do not have it.
func TestADamagedUncommittedTailIsCutOff(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := bootFilled(t, 50, smallConfig)
		old := s.leader()
		s.partition(old)
		last := old.r.Log().Last() + 3
		old.r.ProposeRound("uncommitted 1", "uncommitted 2", "uncommitted 3")
		s.eventually(func() bool { return old.r.Log().Last() == last }, "the old leader stores its tail")
		data, err := old.r.Log().Entry(last - 1)
		require.NoError(t, err)
		_ = old.stop()
		old.flipAt(data.Data, true)
		for range 30 {
			s.put([16]byte{2})
		}
		// While it cannot ask the others, it keeps the tail and does not run Raft.
		old.start()
		time.Sleep(10 * time.Second)
		require.Equal(t, replica.StateIdle, old.r.View().State)
		require.Equal(t, last, old.r.Log().Last())
		s.heal()
		old.awaitRepair()
		s.put([16]byte{2})
		s.check()
		_, msgs := old.read()
		for _, m := range msgs {
			require.False(t, strings.HasPrefix(m, "uncommitted"), m)
		}
		s.close()
	})
}

// A node that lost its term and vote stays idle until the others have reported their terms. It then continues
// in a term above them all.
func TestAForgottenVote(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := bootFilled(t, 50, smallConfig)
		n := s.followers()[0]
		_ = n.stop()
		damageFile(t, n.fs, "data/raft-state", "truncate", rand.New(rand.NewPCG(1, 1)))
		away := s.followers()[0]
		s.mu.Lock()
		s.cut[[2]string{n.id, away.id}] = true
		s.mu.Unlock()
		n.start()
		time.Sleep(30 * time.Second)
		require.Equal(t, replica.StateIdle, n.r.View().State, "the term of only one of two peers is not enough")
		require.Contains(t, n.r.WaitsFor(), "too few")
		term := s.leader().r.Stats().Term
		s.heal()
		n.awaitRepair()
		require.Greater(t, n.r.Stats().Term, term)
		s.put([16]byte{1})
		s.check()
		s.close()
	})
}

// A single node has no peer to repair from, so it reports the corruption and stops.
func TestDamageOfASingleNode(t *testing.T) {
	c := boot(t, 1, smallConfig)
	n := c.node(nodeID(1))
	for i := range 30 {
		c.produce([16]byte{1}, uint64(i), fmt.Sprint(i))
	}
	require.NoError(t, n.stop())
	damageFile(t, n.fs, "data/raft-state", "zero", rand.New(rand.NewPCG(1, 1)))
	r := n.open()
	err := r.Run(t.Context())
	require.ErrorContains(t, err, "backup")
	require.ErrorContains(t, err, path.Base("data/raft-state"))
	require.NoError(t, r.Close())
}

// A node that found corruption delays its candidacy for two election timeouts, and no longer. Once in several hundred runs
// the others need more time because their vote is split, so the test tolerates one win of the corrupt node.
func TestADamagedNodeDelaysItsCandidacy(t *testing.T) {
	t.Parallel()
	damaged := 0
	for seed := range 6 {
		testutil.Bubble(t, func(t *testing.T) {
			s := bootFilled(t, 100+seed, smallConfig)
			n, l := s.followers()[0], s.leader()
			e, err := n.r.Log().Entry(20)
			require.NoError(t, err)
			n.flipAt(e.Data, false)
			_, err = n.r.Log().Entry(20)
			require.Error(t, err)
			_ = l.stop()
			if s.leader() == n {
				damaged++
			}
			n.awaitRepair() // from the remaining node
			s.close()
		})
	}
	require.Less(t, damaged, 2)
}

// The delay ends when no other node can lead.
func TestACandidacyDelayIsBounded(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		s := bootFilled(t, 100, smallConfig)
		n, other, l := s.followers()[0], s.followers()[1], s.leader()
		for range 3 { // the node finds corruption repeatedly
			e, err := n.r.Log().Entry(20)
			require.NoError(t, err)
			n.flipAt(e.Data, false)
			_, err = n.r.Log().Entry(20)
			require.Error(t, err)
			n.awaitRepair()
		}
		_ = other.stop()
		s.produce([16]byte{0xca}, 0, "missing on the other follower, which therefore cannot lead")
		_ = l.stop()
		other.start()
		begin := time.Now()
		require.Equal(t, n.id, s.leader().id)
		require.Less(t, time.Since(begin), 10*time.Second)
		s.close()
	})
}
