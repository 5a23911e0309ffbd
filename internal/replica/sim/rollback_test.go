package sim

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/vfs"
)

// playRollbacks runs clients while nodes come back on older disks. A rollback hits one node or all but one, and
// whole disks or single files. One node always keeps all committed entries, and is away for longer than a process
// takes to start only if the rollback can be detected without it.
// So nothing may be lost, and the cluster must recover after each rollback.
func (w *world) playRollbacks() {
	w.startClients(4)
	w.spawn(w.injectRollbacks)
	w.spawn(w.replayRPCs)
	w.spawn(w.advanceRetention)
	w.startTopicClients()
	w.pause(w.opt.length)
}

// rollbackParts are the parts of a data directory that can be rolled back alone. The first covers every file,
// and stands for the restore of a machine.
var rollbackParts = []string{"data/", "data/", "data/", "data/log/", "data/raft-state", "data/acknowledged", "data/checkpoints/"}

func (w *world) injectRollbacks(rng *rand.Rand) {
	ms := func(minMillis, maxMillis int) time.Duration {
		return time.Duration(minMillis+rng.IntN(maxMillis-minMillis)) * time.Millisecond
	}
	for w.pause(ms(500, 5000)) {
		hosts := w.all()
		past := make([]*memfs.FS, len(hosts))
		for i, h := range hosts {
			if n := w.running(h); n != nil {
				past[i] = n.disk.mem.Kill() // a copy, as the process would leave it
			}
		}
		if !w.pause(ms(1000, 15000)) {
			return
		}
		if rng.IntN(2) == 0 { // one node misses what the others commit
			lagging := hosts[rng.IntN(len(hosts))].id
			var links [][2]string
			for _, h := range hosts {
				links = append(links, [2]string{lagging, h.id}, [2]string{h.id, lagging})
			}
			w.o.logEvent(lagging, "is cut off")
			w.net.hold(links...)
			if !w.pause(ms(100, 3000)) {
				return
			}
		}
		intact := w.mostCompleteHost()
		if intact == nil {
			w.restoreLinks()
			continue
		}
		stopsAll := rng.IntN(2) == 0  // every process ends, even on nodes without a rollback
		powerLoss := rng.IntN(3) == 0 // by a loss of power
		maxRollbacks := 1 + rng.IntN(2)*len(hosts)
		part := rollbackParts[rng.IntN(len(rollbackParts))]
		if w.opt.restores {
			stopsAll, maxRollbacks, part = true, 1, "data/"
		}
		down := func(h *simHost) {
			if powerLoss {
				h.losePower(rng.Uint64())
			} else {
				h.kill()
			}
		}
		var ended, restored []*simHost
		for _, i := range rng.Perm(len(hosts)) {
			h := hosts[i]
			rollsBack := h != intact && len(restored) < maxRollbacks && past[i] != nil
			if !rollsBack && !stopsAll {
				continue
			}
			down(h)
			ended = append(ended, h)
			if rollsBack && w.rollBack(h, past[i], part) {
				restored = append(restored, h)
			}
		}
		w.restoreLinks()
		if stopsAll && len(restored) == 1 && part == "data/" {
			ended = slices.DeleteFunc(ended, func(h *simHost) bool { return h == intact })
			if !w.startWithoutIntact(rng, ended, restored[0]) {
				return
			}
			ended = []*simHost{intact}
		}
		for _, h := range ended {
			if !w.pause(ms(0, 300)) {
				return
			}
			h.start()
		}
		if !stopsAll && rng.IntN(2) == 0 { // the complete node ends too, a moment later
			if !w.pause(ms(0, 500)) {
				return
			}
			down(intact)
			if !w.pause(ms(0, 500)) {
				return
			}
			intact.start()
		}
		if !w.awaitCaughtUp() {
			return
		}
	}
}

// startWithoutIntact starts the given hosts. If the restored one then knows of its rollback, they stay on their own for
// a long time, in which it may lose power. Then an operator forces its vote, if that loses nothing.
// The result is false if the simulation has ended.
func (w *world) startWithoutIntact(rng *rand.Rand, hosts []*simHost, restored *simHost) bool {
	for _, h := range hosts {
		h.start()
	}
	if !w.pause(time.Second) {
		return false
	}
	if n := w.running(restored); n == nil || n.r.WithheldVote() == "" {
		return true
	}
	w.o.count(func(c *counts) { c.Withheld++ })
	if rng.IntN(2) == 0 {
		restored.losePower(rng.Uint64())
		restored.start()
	}
	if !w.pause(40 * time.Second) {
		return false
	}
	n := w.running(restored)
	if n == nil || election.IsOlder(w.running(w.mostCompleteHost()).newestEntry(), w.o.lastCommitted()) {
		return true
	}
	if _, err := n.r.ForceVoteWithoutLoss(context.Background()); err != nil {
		return true // the other nodes have elected a leader
	}
	w.o.logEvent(n.id, "is forced to vote")
	w.o.count(func(c *counts) { c.Forced++ })
	// Replayed heartbeats make the dead leader look alive, and so can delay an election for any time.
	w.holdsReplays.Store(true)
	defer w.holdsReplays.Store(false)
	if !w.pause(20 * time.Second) {
		return false
	}
	if w.leader() == nil {
		w.o.violate("cluster recovers", "no node leads after %s was forced to vote", restored.id)
	}
	return true
}

func (o *oracle) lastCommitted() raftstore.EntryID {
	o.mu.Lock()
	defer o.mu.Unlock()
	last := len(o.committedTerms) - 1
	return raftstore.EntryID{Index: uint64(last), Term: o.committedTerms[last]}
}

func (n *simNode) newestEntry() raftstore.EntryID {
	for {
		s := n.r.Stats()
		// Stats has no term for an entry that was cut off while it looked.
		if s.LastTerm != 0 || s.LastIndex == n.r.Log().Last() {
			return raftstore.EntryID{Index: s.LastIndex, Term: s.LastTerm}
		}
	}
}

// mostCompleteHost returns the host of the running node with the most complete log. It has
// every committed entry.
func (w *world) mostCompleteHost() (best *simHost) {
	for _, n := range w.up() {
		if best == nil || election.IsOlder(w.running(best).newestEntry(), n.newestEntry()) {
			best = n.host
		}
	}
	return best
}

// rollBack replaces part of a dead node's disk with that of an earlier disk. It reports whether a node can be
// opened on the result. If not, the disk stays as it was.
func (w *world) rollBack(h *simHost, past *memfs.FS, part string) bool {
	w.mu.Lock()
	mem := h.mem.Kill()
	w.mu.Unlock()
	if part == "data/" {
		mem = past
	} else if err := replaceFiles(mem, past, part); err != nil {
		w.o.violate("rollback", "%s: %v", h.id, err)
		return false
	}
	r, err := replica.Open(replica.Config{ID: h.id, FS: mem.Kill(), Dir: "data", SegmentBytes: h.segment, CacheBytes: h.cache,
		Dial: func(context.Context, string) (net.Conn, error) { return nil, net.ErrClosed }})
	if err != nil {
		w.o.logEvent(h.id, "would not start on an older "+part)
		return false
	}
	_ = r.Close()
	if err := w.rollBackPacks(h, mem); err != nil {
		w.o.violate("rollback", "%s: %v", h.id, err)
	}
	w.mu.Lock()
	h.mem = mem
	w.mu.Unlock()
	w.o.noteRollback(h.id, part)
	return true
}

// replaceFiles replaces the files of dst whose paths begin with prefix by those of src.
func replaceFiles(dst, src *memfs.FS, prefix string) error {
	dir := path.Dir(prefix + "x")
	for _, fsys := range []*memfs.FS{dst, src} {
		names, err := fsys.List(dir)
		if err != nil {
			return err
		}
		for _, name := range names {
			name = path.Join(dir, name)
			info, err := fsys.Stat(name)
			if err != nil {
				return err
			}
			if info.IsDir || !strings.HasPrefix(name, prefix) {
				continue
			}
			if fsys == dst {
				err = dst.Remove(name)
			} else {
				var b []byte
				b, err = vfs.ReadFile(src, name)
				if err == nil {
					err = vfs.WriteFileAtomic(dst, name, b)
				}
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// noteRollback notes that a dead node's disk no longer holds what the node stored. The oracle still counts the node's
// votes for other nodes. It drops the node's votes for itself, because those candidacies ended with the process.
func (o *oracle) noteRollback(id, part string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.shadow(id)
	s.known = false
	clear(s.stable)
	clear(s.setting)
	maps.DeleteFunc(s.votes, func(_, candidate string) bool { return candidate == id })
	o.counts.Rollbacks++
	o.logEventLocked(id, "goes back to an older "+part)
}

// awaitCaughtUp waits until there is a leader, and every node is ready and within 100 entries of it.
func (w *world) awaitCaughtUp() bool {
	problem := ""
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		if !w.pause(100 * time.Millisecond) {
			return false
		}
		l := w.leader()
		if l == nil || !l.r.View().IsLeader {
			problem = "no node leads"
			continue
		}
		want := l.r.Stats().AppliedIndex
		behind := slices.IndexFunc(w.all(), func(h *simHost) bool {
			n := w.running(h)
			return n == nil || !n.r.Stats().Ready || n.r.Stats().AppliedIndex+100 < want
		})
		if behind < 0 {
			return true
		}
		problem = fmt.Sprintf("%s is not ready", w.all()[behind].id)
	}
	w.o.violate("cluster recovers", "a minute after a rollback: %s", problem)
	return false
}

// No committed entry is lost when nodes come back on older disks.
func TestRollbacks(t *testing.T) {
	suite.Join(t, "heavy")
	for seed := range uint64(6) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			res := simulate(t, simOptions{seed: seed, oldLogs: beginsOnOldLogs(seed), length: time.Minute, rollbacks: true, consumers: seed < 3})
			t.Logf("%v virtual; %s", res.virtual.Round(time.Second), res.counts)
			res.require(t, seed)
			require.Positive(t, res.counts.Rollbacks)
		})
	}
}

// No committed entry is lost while the most complete node is away, and a forced vote elects a leader.
func TestRestoresWhileAVoterIsAway(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	res := simulate(t, simOptions{seed: 2, length: 4 * time.Minute, rollbacks: true, restores: true})
	t.Log(res.counts)
	res.require(t, 2)
	require.Positive(t, res.counts.Withheld)
}
