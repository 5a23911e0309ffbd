package replica_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// damageSim corrupts one node at a time, running or not, and causes other faults meanwhile.
type damageSim struct {
	*sim
	rng          *rand.Rand
	damageCounts map[string]int // counts by kind of file and corruption

	ackMu sync.Mutex
	got   map[uint64]string // offset → record, of everything acknowledged; guarded by ackMu
}

// anyLeader returns a replica that believes it leads, or nil if none does.
func (s *damageSim) anyLeader() *replica.Replica {
	for _, n := range s.up() {
		s.mu.Lock()
		r := n.r
		s.mu.Unlock()
		if r != nil && r.View().State == replica.StateLeader {
			return r
		}
	}
	return nil
}

// produceWindowed produces one producer's batches, with up to five in flight. After any failure it resends all
// unacknowledged batches, oldest first.
func (s *damageSim) produceWindowed(id byte, batches int, rng *rand.Rand) {
	p := [16]byte{id}
	var open []replica.Batch
	name := func(seq uint64) string { return fmt.Sprintf("%d/%d", id, seq) }
	seq := uint64(0)
	resend := false
	var pending []*replica.PendingBatch
	for made := 0; made < batches || len(open) > 0; {
		time.Sleep(time.Duration(rng.IntN(30)) * time.Millisecond)
		r := s.anyLeader()
		if r == nil {
			continue
		}
		if resend {
			pending, resend = pending[:0], false
			for _, b := range open {
				x, err := r.Submit(b)
				if err != nil {
					resend = true
					break
				}
				pending = append(pending, x)
			}
		}
		for !resend && made < batches && len(open) < 5 && rng.IntN(4) > 0 {
			count := uint32(1 + rng.IntN(3))
			var msgs []string
			for i := range uint64(count) {
				msgs = append(msgs, name(seq+i))
			}
			b := replica.WithRecords(replica.Batch{Sequence: replica.Sequence{Producer: p, PrincipalHash: 7, FirstSeq: seq}, Count: count, Timestamp: time.Now().UnixNano()}, replica.Framed(msgs...))
			open = append(open, b)
			seq += uint64(count)
			made++
			x, err := r.Submit(b)
			if err != nil {
				resend = true
				break
			}
			pending = append(pending, x)
		}
		for n := 1 + rng.IntN(5); n > 0 && len(pending) > 0; n-- {
			res, err := pending[0].Result()
			var unknown apierr.UnknownProducer
			var gap apierr.SequenceGap
			if errors.As(err, &unknown) || errors.As(err, &gap) && gap.Want > open[0].FirstSeq {
				s.t.Errorf("producer %d, sequence %d: %v", id, open[0].FirstSeq, err)
				return
			}
			if err != nil {
				resend = true
				break
			}
			s.ack(res, open[0].FirstSeq, name)
			open, pending = open[1:], pending[1:]
		}
	}
}

func (s *damageSim) ack(res replica.Result, seq uint64, name func(uint64) string) {
	s.ackMu.Lock()
	defer s.ackMu.Unlock()
	for i := range uint64(res.Count) {
		msg := name(seq + i)
		if was, ok := s.got[uint64(res.FirstOffset)+i]; ok && was != msg {
			s.t.Errorf("offset %d was acknowledged for two records: %q and %q", uint64(res.FirstOffset)+i, was, msg)
		}
		s.got[uint64(res.FirstOffset)+i] = msg
	}
}

// round corrupts one node, running or stopped, and waits until it is repaired.
func (s *damageSim) round(t *testing.T) {
	up := s.ordered()
	n := up[s.rng.IntN(len(up))]
	kinds := []string{"sealed", "sealed", "tail", "offsets", "checkpoint", "all checkpoints", "stable"}
	hows := []string{"flip", "flip", "zero", "truncate", "swap", "remove"}
	kind, how := kinds[s.rng.IntN(len(kinds))], hows[s.rng.IntN(len(hows))]
	running := s.rng.IntN(2) == 0
	if !running {
		_ = n.stop()
		time.Sleep(time.Duration(s.rng.IntN(2000)) * time.Millisecond)
	}
	description := damage(t, n, kind, how, s.rng)
	if description != "" {
		s.damageCounts[kind+" "+how]++
	}
	switch s.rng.IntN(4) {
	case 0: // the leader, corrupt or not, transfers leadership
		if r := s.anyLeader(); r != nil {
			_ = r.Transfer(t.Context(), "")
		}
	case 1: // another node is killed, and comes back
		for _, x := range s.ordered() {
			if x != n {
				_ = x.stop()
				time.Sleep(time.Duration(s.rng.IntN(2000)) * time.Millisecond)
				x.start()
				break
			}
		}
	case 2: // the corrupt one is killed, again or for the first time
		if running {
			_ = n.stop()
		}
	}
	if n.r == nil {
		n.start()
	}
	n.restartAfterCorruptApply()
	n.scanForDamage()
	for end := time.Now().Add(testTimeout); !n.isRepaired() && time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if n.restartAfterCorruptApply() {
			n.scanForDamage()
		}
	}
	n.awaitRepair()
}

// restartAfterCorruptApply does a supervisor's work, and reports whether n needed it. A node stops if an entry becomes
// corrupt after Raft has read it, but before its records are published. Its next start repairs the entry.
func (n *node) restartAfterCorruptApply() bool {
	if len(n.ended) == 0 {
		return false
	}
	err := n.stop()
	require.ErrorContains(n.c.t, err, "publish offsets")
	require.ErrorAs(n.c.t, err, new(*commitlog.CorruptError))
	n.start()
	return true
}

// The case is rare in the simulation, so this test causes it. It runs in real time, since HoldApply holds a mutex.
func TestAnEntryThatBecomesCorruptBeforeItsApplyIsRepairedAtTheNextStart(t *testing.T) {
	t.Parallel()
	c := boot(t, 3, func(cfg *replica.Config) {
		cfg.CacheBytes = 2048
		cfg.Heartbeat = 2 * time.Second // on a busy machine, the held follower could otherwise be elected
	})
	c.produce([16]byte{1}, 0, "first")
	c.awaitNext(1)
	n := c.followers()[0]
	release := sync.OnceFunc(n.r.HoldApply())
	defer release()
	const count = 6
	for i := range uint64(count) { // together they exceed the log's cache
		c.produce([16]byte{1}, 1+i, fmt.Sprintf("held %d%600s", i, ""))
	}
	last := c.leader().r.Log().Last()
	c.eventually(func() bool { return n.r.RaftApplied() >= last }, "Raft has passed the entries to the state machine")
	for _, name := range files(t, n.fs, ".seg") {
		content, err := vfs.ReadFile(n.fs, name)
		require.NoError(t, err)
		// Publishing reads only the headers of frames. One lies between these two records.
		for at := bytes.Index(content, []byte("held 0")); 0 <= at && at < bytes.Index(content, []byte("held 1")); at++ {
			require.NoError(t, n.fs.Corrupt(name, int64(at), 1))
		}
	}
	release()
	c.eventually(func() bool { return len(n.ended) > 0 }, "the node stops")
	require.True(t, n.restartAfterCorruptApply())
	n.scanForDamage()
	n.awaitRepair()
	c.awaitNext(1 + count)
	c.awaitEqual()
}

// reader reads random records and compares them with the acknowledged ones. A node may refuse or be away, but
// must never return another record.
func (s *damageSim) reader(stop chan struct{}, rng *rand.Rand) (read, refused int) {
	for {
		select {
		case <-stop:
			return read, refused
		case <-time.After(7 * time.Millisecond):
		}
		s.mu.Lock()
		r := s.nodes[nodeID(1+rng.IntN(3))].r
		s.mu.Unlock()
		if r == nil || r.Log().Visible() == 0 {
			continue
		}
		off := rng.Uint64N(r.Log().Visible())
		_, got, err := readRetained(s.t, r, off, 1)
		var corrupt *commitlog.CorruptError
		if err != nil || len(got) == 0 {
			if errors.As(err, &corrupt) {
				refused++
			}
			continue
		}
		read++
		msg := got[0]
		s.ackMu.Lock()
		want, ok := s.got[off]
		s.ackMu.Unlock()
		if ok && want != msg {
			s.t.Errorf("offset %d is %q, and was read as %q", off, want, msg)
			return read, refused
		}
	}
}

// P1, P2, P3, P6: the files of one node at a time are corrupted under load, while nodes restart and leaders
// change. Every node ends with each acknowledged record once, at its acknowledged offset. No read returns
// another record.
func runRepairs(t *testing.T, seed uint64, rounds int) {
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *replica.Config) {
			smallConfig(cfg)
			cfg.ScrubRate = 1 << 20
		})
		if seed%2 == 0 { // slow disks, so that a leader's log often ends before its followers'
			c.onOpen = func(id string, r *replica.Replica) {
				disk := rand.New(rand.NewPCG(seed, uint64(id[1])))
				r.BeforeStoring(func() { time.Sleep(time.Duration(disk.ExpFloat64() * float64(5*time.Millisecond))) })
			}
		}
		c.boot(3)
		s := &damageSim{sim: &sim{cluster: c}, rng: rand.New(rand.NewPCG(seed, 1)), damageCounts: map[string]int{}, got: map[uint64]string{}}
		c.leader()
		stop := make(chan struct{})
		var load, readers sync.WaitGroup
		for i := range byte(3) {
			load.Go(func() { s.produceWindowed(1+i, 40*rounds, rand.New(rand.NewPCG(seed, uint64(10+i)))) })
		}
		var read, refused int
		readers.Go(func() { read, refused = s.reader(stop, rand.New(rand.NewPCG(seed, 30))) })
		time.Sleep(3 * time.Second) // so that there is something to damage
		begin := time.Now()
		for range rounds {
			s.round(t)
		}
		took := time.Since(begin)
		load.Wait()
		close(stop)
		readers.Wait()
		c.produce([16]byte{42}, 0, "the end")
		for _, n := range c.up() {
			n.scanForDamage() // entries that were last read from memory may be corrupt on disk
			n.awaitRepair()
		}
		want := c.leader().allEntries()
		for _, n := range c.up() {
			n.awaitNext(c.leader().r.Log().Visible())
			_, msgs := n.read()
			seen := map[string]bool{}
			for off, m := range msgs {
				require.False(t, seen[m], "%s: %q twice, at %d", n.id, m, off)
				seen[m] = true
			}
			for off, m := range s.got {
				require.Less(t, off, uint64(len(msgs)), "%s lost %q", n.id, m)
				require.Equal(t, m, msgs[off], "%s at %d", n.id, off)
			}
			n.requireSameEntries(want)
		}
		t.Logf("%d acknowledged; %d reads, %d of them refused; %v in %v", len(s.got), read, refused, s.damageCounts, took.Round(time.Second))
		c.close()
	})
}

func TestRepairSimulation(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for i := range uint64(3) {
		seed := uint64(simSeed(t)) + i
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { runRepairs(t, seed, 25) })
	}
}
