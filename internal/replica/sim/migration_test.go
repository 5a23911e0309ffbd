package sim

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// ruleSwitchFirst is I38: on older data, a leader proposes nothing but its first entry and the switch, and no node is ready.
const ruleSwitchFirst = "the switch comes first"

// lastOldTerm is the newest term in the logs that writeOldLogs leaves.
const lastOldTerm = 3

// beginsOnOldLogs picks two seeds in seventeen. No other choice by seed shares that modulus.
func beginsOnOldLogs(seed uint64) bool { return seed%17 == 2 || seed%17 == 10 }

// The first leader switches the format of old logs although nodes crash around that entry, and no record is lost.
func TestTheSwitchThroughCrashes(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	var total counts
	for seed := range uint64(8) {
		res := simulate(t, simOptions{seed: seed, length: time.Second, oldLogs: true})
		res.require(t, seed)
		total.add(res.counts)
	}
	t.Log(total)
	require.Positive(t, total.SwitchCrashes)
	require.Positive(t, total.Cuts, "no node had a conflicting tail")
	require.Positive(t, total.Migrations, "no old record was packed")
}

// writeOldLogs gives the hosts the disks of a cluster in format 1 that has stopped as a whole. Besides the common entries,
// the leaders of its last two terms each have a tail that no other node has.
func (w *world) writeOldLogs() {
	var config raft.Configuration
	for _, h := range w.all() {
		config.Servers = append(config.Servers, raft.Server{ID: raft.ServerID(h.id), Address: raft.ServerAddress(h.id)})
	}
	common := []*raft.Log{{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(config)}}
	w.oldRecords = 40 * (w.opt.seed % 4)
	common = withLegacyBatches(common, lastOldTerm-1, 1, w.oldRecords)
	for i, h := range w.all() {
		logs := common
		if i < 2 {
			logs = withLegacyBatches(common, lastOldTerm-uint64(i), byte(2+i), w.rng.Uint64N(6))
		}
		if err := h.writeOldLog(logs); err != nil {
			w.o.violate("opens", "%s: %v", h.id, err)
		}
	}
	w.switchCrashes.Store(1 + w.rng.Int64N(6))
}

// withLegacyBatches returns a copy of logs with further entries of one record each. Every third has a request id.
func withLegacyBatches(logs []*raft.Log, term uint64, producer byte, count uint64) []*raft.Log {
	logs = slices.Clone(logs)
	for seq := range count {
		part := record.Part{Topic: record.DefaultTopic, Count: 1, Records: framed(tag("old %d/%d", producer, seq))}
		if seq%3 == 0 {
			part.Key = record.Key{8, producer, byte(seq)}
		}
		data := entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{
			Producer: [16]byte{2, producer}, PrincipalHash: 7, FirstSeq: seq, Count: 1,
			Timestamp: time.Now().UnixNano(), Legacy: true, Parts: []record.Part{part},
		})
		logs = append(logs, &raft.Log{Index: uint64(len(logs) + 1), Term: term, Data: data, AppendedAt: time.Now()})
	}
	return logs
}

func (h *simHost) writeOldLog(logs []*raft.Log) error {
	store, err := raftstore.Open(raftstore.Options{FS: h.mem, Dir: "data", SegmentBytes: h.segment})
	if err != nil {
		return err
	}
	return errors.Join(datadir.WriteClusterID(h.mem, "data", simCluster), store.SetTerm(lastOldTerm), store.StoreLogs(logs), store.Close())
}

// hasLimits reports whether an entry sets the limits. The first that does is the switch.
func hasLimits(l *raft.Log) bool {
	if l.Type != raft.LogCommand || !entry.IsControl(l.Data) {
		return false
	}
	c, err := entry.DecodeControl(l.Data)
	return err == nil && c.Limits != nil
}

// crashAroundSwitch may make one node or all lose power while n stores the switch, or a few disk operations later.
func (w *world) crashAroundSwitch(n *simNode, logs []*raft.Log) {
	if w.switchCrashes.Load() <= 0 || !slices.ContainsFunc(logs, hasLimits) {
		return
	}
	left := w.switchCrashes.Add(-1)
	rng := rand.New(rand.NewPCG(w.opt.seed, uint64(50+left)))
	victims := []*simHost{n.host}
	if rng.IntN(2) == 0 {
		victims = w.all()
	}
	n.disk.arm("", 1+rng.IntN(6), func() {
		w.o.count(func(c *counts) { c.SwitchCrashes++ })
		for _, h := range victims {
			h.losePower(rng.Uint64())
		}
	})
}

// playSwitch starts the nodes, and restarts them after crashes, until all are ready. Meanwhile it offers them records,
// which a node's server would not let in.
func (w *world) playSwitch() {
	deadline := time.Now().Add(5 * time.Minute)
	for round := 0; w.pause(time.Duration(1+w.rng.IntN(20)) * time.Millisecond); round++ {
		ready := 0
		for _, h := range w.all() {
			n := w.running(h)
			switch {
			case n == nil:
				if w.rng.IntN(100) == 0 {
					h.start()
				}
			case n.r.View().Ready:
				w.o.checkSwitched(n, w.oldRecords)
				// The faults that follow have their own rules for which nodes may be down.
				w.switchCrashes.Store(0)
				n.disk.countdown.Store(0)
				ready++
			default:
				_, _ = n.r.Submit(replica.LegacyBatch(1, framed(tag("early %s/%d", h.id, round)), time.Now().UnixNano()))
			}
		}
		if ready == len(w.all()) {
			return
		}
		if time.Now().After(deadline) {
			w.o.violate("cluster recovers", "five minutes after the start on old logs, %d nodes are ready", ready)
		}
	}
}

// upgradeLater asks the nodes for the newest format, in the midst of the load and the faults.
func (w *world) upgradeLater(rng *rand.Rand) {
	for w.pause(time.Duration(rng.Int64N(int64(w.opt.length/2 + time.Second)))) {
		for _, h := range w.all() {
			if n := w.running(h); n != nil {
				ctx, cancel := context.WithTimeout(context.Background(), time.Second)
				_ = n.r.Upgrade(ctx) // only a leader succeeds
				cancel()
			}
		}
	}
}

// checkSwitched checks that a node is ready only after the switch, and that the records which all old logs had precede it.
func (o *oracle) checkSwitched(n *simNode, oldRecords uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case !n.alive.Load():
	case !o.model.hasSwitched:
		o.violateLocked(ruleSwitchFirst, "%s is ready, and no node has applied the switch", n.id)
	case uint64(o.model.switchedAt) < oldRecords:
		o.violateLocked("committed entries stay", "%d of %d old records precede the switch", o.model.switchedAt, oldRecords)
	}
}

// checkBeforeSwitch checks a committed entry that the model has yet to apply; mu is held.
func (o *oracle) checkBeforeSwitch(l *raft.Log) {
	if o.model.hasSwitched || l.Term <= lastOldTerm {
		return
	}
	if !hasLimits(l) && !bytes.Equal(l.Data, entry.BindCluster(simCluster)) {
		o.violateLocked(ruleSwitchFirst, "entry %d of term %d precedes the switch: %.40x", l.Index, l.Term, l.Data)
	}
}
