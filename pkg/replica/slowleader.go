package replica

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/replica/internal/slowness"
	"github.com/logd-io/logd/pkg/replica/raftnet"
)

const (
	// readingPeriod is how often a node reads its speed, and a leader compares it with its followers'.
	readingPeriod = time.Second
	// samplePeriod is the mean time between two samples of how long this node waits for a CPU.
	samplePeriod = 250 * time.Millisecond
	// minVotersToCompare is the size of the smallest cluster that can commit without its slow node.
	minVotersToCompare = 3
	// stayNoticePeriod is the least time between two notices that a slow leader stays.
	stayNoticePeriod = time.Minute
	// maxSlowDrain bounds the extra time that a slow leader gets for finishing its batches before a transfer.
	maxSlowDrain = 3 * time.Second
)

// slowLeaderState is the part of a slowLeaderWatch that outlives a run of Raft.
type slowLeaderState struct {
	judge  slowness.Judge         // used only by the current slowLeaderWatch
	notice atomic.Pointer[string] // see Stats.SlowLeader
}

// timedLog measures how long a log store takes to write and sync entries.
type timedLog struct {
	raft.LogStore
	meter *slowness.Meter
}

// StoreLogs implements raft.LogStore.
func (s timedLog) StoreLogs(logs []*raft.Log) error {
	var bytes int64
	for _, l := range logs {
		bytes += int64(len(l.Data))
	}
	begin := time.Now()
	if err := s.LogStore.StoreLogs(logs); err != nil {
		return err
	}
	s.meter.Synced(time.Since(begin), bytes)
	return nil
}

// slowLeaderWatch measures this node's speed. On a follower it reports the speed to the leader. On a leader it
// transfers leadership if package slowness says so (I41).
type slowLeaderWatch struct {
	e *engine

	committed uint64    // Raft's commit index at the previous reading
	obstacle  string    // why this slow leader stays, as last announced
	noticedAt time.Time // when that was
}

func (w *slowLeaderWatch) run(ctx context.Context) {
	e := w.e
	defer e.metrics.slow.Set(0)
	for w.awaitVoters(ctx) {
		reading, ok := w.measure(ctx)
		if !ok {
			return
		}
		e.metrics.cpuWait.Set(reading.Late.Seconds())
		var verdict slowness.Verdict
		if v := e.lastView(); v.IsLeader && !v.Draining {
			verdict = e.slowLeader.judge.Observe(w.observe(v, reading))
		}
		w.report(reading)
		w.committed = e.raft.CommitIndex()
		w.act(ctx, verdict, reading)
	}
}

// awaitVoters waits until the cluster is large enough for a handover to help, so that a single node takes no samples.
// It reports false if ctx ends first.
func (w *slowLeaderWatch) awaitVoters(ctx context.Context) bool {
	for {
		changed := w.e.viewChanges()
		if len(votersOf(w.e.lastView().Peers)) >= minVotersToCompare {
			return true
		}
		w.e.metrics.slow.Set(0)
		w.e.metrics.cpuWait.Set(0)
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// measure takes samples for a readingPeriod, and returns the reading. It reports false if ctx ends first.
//
// A sample is how late a timer wakes this goroutine. That works on every system, and shows a quota, a crowded machine,
// a hypervisor's steal and swapping alike.
func (w *slowLeaderWatch) measure(ctx context.Context) (slowness.Reading, bool) {
	e := w.e
	begin := time.Now()
	usedBefore, _ := e.cfg.CPU()
	for time.Since(begin) < readingPeriod-samplePeriod/2 {
		// With fixed pauses, all samples could fall into the same part of a quota's period.
		pause := samplePeriod/2 + rand.N(samplePeriod)
		due := time.Now().Add(pause)
		if !wait.SleepUnless(pause, ctx.Done()) {
			return slowness.Reading{}, false
		}
		if e.probe != nil && e.probe.AwaitCPU != nil {
			e.probe.AwaitCPU()
		}
		e.speed.Woke(time.Since(due))
	}
	used, limit := e.cfg.CPU()
	cores := (used - usedBefore).Seconds() / time.Since(begin).Seconds()
	return e.speed.Read(slowness.CPU{Used: int64(1000 * cores), Limit: int64(1000 * limit)}), true
}

// observe collects what this leader knows of the other voters.
func (w *slowLeaderWatch) observe(v View, reading slowness.Reading) slowness.Observation {
	e := w.e
	o := slowness.Observation{Now: time.Now(), Term: v.Term, Leader: reading}
	for _, id := range votersOf(v.Peers) {
		if id != e.cfg.ID {
			o.Followers = append(o.Followers, e.followers.Describe(id, w.committed))
		}
	}
	return o
}

// report puts this node's speed and its knowledge of the cooldown into the responses to its leader. A leader does so too,
// so that its successor learns of the cooldown from the first response.
func (w *slowLeaderWatch) report(reading slowness.Reading) {
	e := w.e
	text := e.slowLeader.judge.Report(time.Now(), reading, w.isHealthy()).Encode()
	e.outbox.update(func(r *raftnet.Remarks) { r.Speed = []byte(text) })
}

// isHealthy reports whether this node could serve as the leader at once.
func (w *slowLeaderWatch) isHealthy() bool {
	e := w.e
	v := e.lastView()
	if !v.Ready || v.Draining || !e.hasAppliedTo(w.committed) {
		return false
	}
	if e.repair.WaitsFor() != "" || e.candidacy.isDelayed(time.Now()) || e.maintainer.lacksRecords.Load() {
		return false
	}
	// A node that gave up leadership because others could not connect to it would only pass it back.
	return time.Since(time.Unix(0, e.noHandoverUntil.Load())) >= slowness.Rest
}

// act shows the verdict to operators, and transfers leadership if it names a successor.
func (w *slowLeaderWatch) act(ctx context.Context, v slowness.Verdict, reading slowness.Reading) {
	e := w.e
	if v.Cause == "" {
		e.metrics.slow.Set(0)
		w.obstacle = ""
		return
	}
	e.metrics.slow.Set(1)
	switch {
	case e.cfg.KeepsSlowLeader():
		w.stay(v, "raft.keep_slow_leader is set")
	case v.Successor == "":
		w.stay(v, v.Obstacle)
	case e.transfers.Load() == 0: // otherwise an operator or another rule is moving leadership already
		w.handOver(ctx, v, reading)
	}
}

// stay announces why this slow leader keeps leading, unless operators know already.
func (w *slowLeaderWatch) stay(v slowness.Verdict, obstacle string) {
	if obstacle == w.obstacle || time.Since(w.noticedAt) < stayNoticePeriod {
		return
	}
	w.obstacle = obstacle
	w.noticedAt = time.Now()
	e := w.e
	e.logger.Warn("this leader is far slower than a follower, but keeps leading", "node", e.cfg.ID, "cause", v.Cause, "evidence", v.Evidence, "because", obstacle)
	e.slowLeader.notice.Store(new(fmt.Sprintf("is a slow leader: %s. It keeps leading, because %s", v.Evidence, obstacle)))
}

// handOver makes one attempt to transfer leadership to the verdict's successor.
func (w *slowLeaderWatch) handOver(ctx context.Context, v slowness.Verdict, reading slowness.Reading) {
	e := w.e
	e.slowLeader.judge.Attempt(time.Now())
	w.report(reading)
	e.metrics.slowHandovers.WithLabelValues(string(v.Cause)).Inc()
	e.logger.Warn("this leader is far slower than a follower; it transfers leadership", "node", e.cfg.ID, "cause", v.Cause, "evidence", v.Evidence, "to", v.Successor)
	e.slowLeader.notice.Store(new(fmt.Sprintf("is a slow leader: %s. It transfers leadership to %s", v.Evidence, v.Successor)))

	// Replication runs over old connections. Clients could not use a successor that accepts no new ones (I26).
	err := e.trans.Probe(v.Successor)
	if err == nil {
		// The batches in flight need a few more rounds at this node's own pace.
		const rounds = 8
		drain := min(rounds*(reading.Late+reading.Sync), maxSlowDrain)
		bounded, cancel := context.WithTimeout(ctx, e.transferTimeout()+drain)
		defer cancel()
		err = e.transfer(bounded, v.Successor)
	}
	if err != nil && ctx.Err() == nil {
		e.logger.Warn("this slow leader could not transfer leadership", "node", e.cfg.ID, "to", v.Successor, "err", err)
	}
}
