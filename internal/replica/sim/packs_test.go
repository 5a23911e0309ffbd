package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// Records stay readable while they move between files.
func TestPacksThroughFaults(t *testing.T) {
	suite.Join(t, "heavy")
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			opt := simOptions{
				seed: seed, oldLogs: seed > 0, length: 20 * time.Second, packs: true, consumers: seed > 0, keys: seed != 1, bucket: seed == 2,
				partitions: seed == 0, compression: seed != 1, transactions: seed > 0,
			}
			res := simulate(t, opt)
			t.Logf("%v virtual; %s", res.virtual.Round(time.Second), res.counts)
			res.require(t, seed)
			require.True(t, opt.hasEndedLongTasks(&res.counts))
		})
	}
}

// playPacks is like world.play, but records live longer, and the faults aim at tasks. It goes on until each kind of task
// has happened.
func (w *world) playPacks() {
	w.startClients(1)
	w.spawn(w.injectNetworkFaults)
	w.spawn(w.injectPackFaults)
	w.spawn(w.injectClockFaults)
	w.spawn(w.changeMembers)
	w.startTopicClients()
	w.spawn(w.advanceRetention)
	if w.opt.keys {
		w.spawn(w.letTombstonesExpire)
	}
	w.pause(w.opt.length)
	w.await("a kind of task is missing", func(c *counts) bool { // compaction leaves few runs of similar size
		return min(c.Flushes, c.Rewrites, c.Erasures) > 0 && (c.Merges > 0 || w.opt.hasKeys())
	})
	if w.opt.bucket {
		w.await("the bucket is not fully used", func(c *counts) bool { return min(c.Points, c.Evictions, c.Swept) > 0 })
	}
	if w.opt.keys {
		w.await("keys are not fully used", func(c *counts) bool {
			return min(c.Conditions, c.KeyConflicts, c.OutdatedLookups, c.KeyReads, c.LateKeys, c.ModeChanges, c.LostKeyFiles) > 0
		})
	}
	w.linger(time.Minute, w.opt.hasEndedLongTasks)
}

// hasEndedLongTasks reports whether a purge and, with keys, two passes of compaction have ended. Each visits all runs, so
// steady faults can restart it for many minutes. It ends at the latest while the cluster settles.
func (o simOptions) hasEndedLongTasks(c *counts) bool {
	return c.Purges > 0 && (!o.keys || min(c.Compactions, c.Holes, c.ExpiredTombstones) > 0)
}

// erase erases a few records at a time, old and new.
func (w *world) erase(rng *rand.Rand) {
	for longest := 1000; w.pause(time.Duration(rng.IntN(longest)) * time.Millisecond); {
		n := w.leader()
		if n == nil {
			continue
		}
		t, _ := n.r.Topics().Find([]string{simName(rng), simJobs}[rng.IntN(2)])
		e := manifest.Erase{Topic: t.ID}
		for range min(int(t.Next), rng.IntN(6)) {
			from := t.Next - 1 - record.Offset(rng.IntN(min(int(t.Next), 4<<rng.IntN(8))))
			e.Ranges = append(e.Ranges, manifest.Range{From: from, To: min(t.Next, from+1+record.Offset(rng.IntN(5)))})
		}
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		if _, err := n.r.Erase(ctx, t.Name, e); err == nil && e.Ranges != nil {
			w.o.count(func(c *counts) { c.Erasures += len(e.Ranges) })
			longest = 12000 // most attempts find no topic or no record, so the first success could otherwise take minutes
		}
		cancel()
	}
}

// watchStorage checks the start of the node's log and each purge that it reports, until the node ends.
func (n *simNode) watchStorage() {
	o := n.host.w.o
	decoder, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1)) // only a wrong option fails
	defer decoder.Close()
	for checked := uint64(0); n.alive.Load(); time.Sleep(100 * time.Millisecond) {
		o.checkLogStart(n)
		if p := n.r.Packer(); p != nil && n.r.Topics().View().Requested > checked {
			if purge := p.Status().Purged; purge > checked {
				o.checkPurged(n, purge, decoder)
				checked = purge
			}
		}
	}
}

// injectPackFaults corrupts packs, fills disks, and interrupts tasks.
func (w *world) injectPackFaults(rng *rand.Rand) {
	for w.pause(time.Duration(rng.IntN(3000)) * time.Millisecond) {
		up := w.up()
		if len(up) > 0 {
			n := up[rng.IntN(len(up))]
			if l := w.leader(); l != nil && rng.IntN(3) == 0 {
				n = l
			}
			switch k := rng.IntN(8); {
			case k < 3:
				w.corruptPack(rng, n)
			case k < 5:
				w.fillDisk(rng, n)
			case k < 7:
				w.interruptTask(rng, n, []*simNode{n})
			default:
				w.interruptTask(rng, n, up)
			}
		}
		for _, h := range w.all() {
			if w.isMember(h.id) && rng.IntN(4) > 0 {
				h.start()
			}
		}
	}
}

// fillDisk takes a disk below its reserve for a while, and perhaps to its last byte.
func (w *world) fillDisk(rng *rand.Rand, n *simNode) {
	w.o.logEvent(n.id, "has a low disk")
	w.o.count(func(c *counts) { c.LowDisks++ })
	n.disk.low.Store(true)
	if rng.IntN(2) == 0 {
		n.faulty.Store(true)
		n.disk.full.Store(true)
		w.o.logEvent(n.id, "has a full disk")
	}
	w.pause(time.Duration(rng.IntN(4000)) * time.Millisecond)
	n.disk.low.Store(false)
	n.disk.full.Store(false)
	w.o.logEvent(n.id, "has free space again")
}

// interruptTask fails one of the next changes to the packs of n. At that moment, the victims may lose power or be killed.
func (w *world) interruptTask(rng *rand.Rand, n *simNode, victims []*simNode) {
	seed, hasHit := rng.Uint64(), make(chan struct{})
	n.disk.arm(simPackDir, 1+rng.IntN(20), func() {
		defer close(hasHit)
		w.o.logEvent(n.id, "fails a change to its packs")
		w.o.count(func(c *counts) { c.Interrupted++ })
		for i, v := range victims {
			if seed%4 == 1 {
				v.host.kill()
			} else if seed%4 > 1 {
				v.host.losePower(seed + uint64(i))
			}
		}
	})
	select {
	case <-hasHit:
		w.pause(time.Duration(1+rng.IntN(500)) * time.Millisecond)
	case <-time.After(3 * time.Second):
	}
}

// isSpare reports whether two other voters have a node's file. A change of the voters may remove one of them.
func (w *world) isSpare(id, name string) bool {
	voters, _ := w.members()
	return len(slices.DeleteFunc(voters, func(v string) bool { return v == id || !isIntact(w.diskOf(v), name) })) >= 2
}

// corruptPack corrupts one file of a running node.
func (w *world) corruptPack(rng *rand.Rand, n *simNode) {
	for _, x := range w.up() {
		x.scrub() // earlier corruption must not add up
	}
	disk, names := n.disk.mem, namesOf(n.r.Topics().View().Runs)
	if names == nil {
		return
	}
	name := names[rng.IntN(len(names))]
	if isIntact(disk, name) && w.isSpare(n.id, name) {
		w.corruptFile(rng, n.id, name)
	}
}

// corruptFile removes, shortens, zeroes or corrupts a file.
func (w *world) corruptFile(rng *rand.Rand, id, name string) {
	disk := w.diskOf(id)
	w.o.noteHarm(id, name)
	// The node may remove the file at any time, so errors mean nothing.
	info, _ := disk.Stat(simPackDir + name)
	switch k := rng.IntN(5); k {
	case 0:
		_ = disk.Remove(simPackDir + name)
	case 1, 2:
		if f, err := disk.OpenReadWrite(simPackDir + name); err == nil {
			_ = f.Truncate(info.Size / 2)
			if k == 2 {
				_, _ = f.WriteAt(make([]byte, info.Size-info.Size/2), info.Size/2)
			}
			_ = f.Close()
		}
	default:
		_ = disk.Corrupt(simPackDir+name, rng.Int64N(max(info.Size, 1)), 1<<rng.IntN(8))
	}
}

func (o *oracle) noteHarm(id, name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.counts.Harmed++
	o.packs.harmed[id] = append(o.packs.harmed[id], name)
	o.logEventLocked(id, fmt.Sprintf("loses %.20s", name))
}

// rollBackPacks notes which packs a dead node loses with an older disk. It spares a file's last copy: the node with the most
// complete log need not be in the majority that has confirmed a task.
func (w *world) rollBackPacks(h *simHost, older *memfs.FS) error {
	disk := w.diskOf(h.id)
	names, _ := disk.List(simPackDir) // there is no directory before the first pack
	for _, name := range names {
		switch {
		case !isIntact(disk, name) || isIntact(older, name):
		case slices.ContainsFunc(w.all(), func(x *simHost) bool { return x != h && isIntact(w.diskOf(x.id), name) }):
			w.o.noteHarm(h.id, name)
		default:
			data, err := vfs.ReadFile(disk, simPackDir+name)
			if err = errors.Join(err, older.MkdirAll(simPackDir), vfs.WriteFileAtomic(older, simPackDir+name, data)); err != nil {
				return err
			}
		}
	}
	return nil
}
