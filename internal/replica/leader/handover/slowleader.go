package handover

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/slowness"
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

// TimeSyncs returns a store that measures the syncs of logs for WatchSpeed.
func (r *Rules) TimeSyncs(logs raft.LogStore) raft.LogStore { return timedLog{logs, &r.meter} }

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

// WatchSpeed measures this node's speed. On a follower it reports the speed to the leader. On a leader it transfers
// leadership if package slowness finds it far slower than a majority of the voters (I41). It blocks until ctx ends.
func (r *Rules) WatchSpeed(ctx context.Context) {
	w := slowLeaderWatch{Config: r.cfg, meter: &r.meter}
	w.run(ctx)
}

// slowLeaderWatch is the state of WatchSpeed.
type slowLeaderWatch struct {
	Config
	meter *slowness.Meter

	committed uint64    // Raft's commit index at the previous reading
	obstacle  string    // why this slow leader stays, as last announced
	noticedAt time.Time // when that was
}

func (w *slowLeaderWatch) run(ctx context.Context) {
	defer w.Metrics.Slow.Set(0)
	for w.awaitVoters(ctx) {
		reading, ok := w.measure(ctx)
		if !ok {
			return
		}
		w.Metrics.CPUWait.Set(reading.Late.Seconds())
		var verdict slowness.Verdict
		if v := w.Node.Cluster(); v.IsLeader && !v.IsDraining {
			verdict = w.Memory.judge.Observe(w.observe(v, reading))
		}
		w.report(reading)
		w.committed = w.Node.CommitIndex()
		w.act(ctx, verdict, reading)
	}
}

// awaitVoters waits until the cluster is large enough for a handover to help, so that a single node takes no samples.
// It reports false if ctx ends first.
func (w *slowLeaderWatch) awaitVoters(ctx context.Context) bool {
	for {
		changed := w.Node.Changes()
		if len(w.Node.Cluster().Voters) >= minVotersToCompare {
			return true
		}
		w.Metrics.Slow.Set(0)
		w.Metrics.CPUWait.Set(0)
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
	begin := time.Now()
	usedBefore, _ := w.CPU()
	for time.Since(begin) < readingPeriod-samplePeriod/2 {
		// With fixed pauses, all samples could fall into the same part of a quota's period.
		pause := samplePeriod/2 + rand.N(samplePeriod)
		due := time.Now().Add(pause)
		if !wait.SleepUnless(pause, ctx.Done()) {
			return slowness.Reading{}, false
		}
		w.AwaitCPU()
		w.meter.Woke(time.Since(due))
	}
	used, limit := w.CPU()
	cores := (used - usedBefore).Seconds() / time.Since(begin).Seconds()
	return w.meter.Read(slowness.CPU{Used: int64(1000 * cores), Limit: int64(1000 * limit)}), true
}

// observe collects what this leader knows of the other voters.
func (w *slowLeaderWatch) observe(v Cluster, reading slowness.Reading) slowness.Observation {
	o := slowness.Observation{Now: time.Now(), Term: v.Term, Leader: reading}
	for _, id := range v.Voters {
		if id != w.ID {
			o.Followers = append(o.Followers, w.Followers.Describe(id, w.committed))
		}
	}
	return o
}

// report puts this node's speed and its knowledge of the cooldown into the responses to its leader. A leader does so too,
// so that its successor learns of the cooldown from the first response.
func (w *slowLeaderWatch) report(reading slowness.Reading) {
	text := w.Memory.judge.Report(time.Now(), reading, w.isHealthy()).Encode()
	w.Node.ReportSpeed([]byte(text))
}

// isHealthy reports whether this node could serve as the leader at once.
func (w *slowLeaderWatch) isHealthy() bool {
	if !w.Node.CanLead(w.committed) {
		return false
	}
	// A node that gave up leadership because others could not connect to it would only pass it back.
	return time.Since(time.Unix(0, w.Memory.noHandoverUntil.Load())) >= slowness.Rest
}

// act shows the verdict to operators, and transfers leadership if it names a successor.
func (w *slowLeaderWatch) act(ctx context.Context, v slowness.Verdict, reading slowness.Reading) {
	if v.Cause == "" {
		w.Metrics.Slow.Set(0)
		w.obstacle = ""
		return
	}
	w.Metrics.Slow.Set(1)
	switch {
	case w.KeepsSlowLeader():
		w.stay(v, "raft.keep_slow_leader is set")
	case v.Successor == "":
		w.stay(v, v.Obstacle)
	case !w.Node.IsTransferring(): // otherwise an operator or another rule is moving leadership already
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
	w.Logger.Warn("this leader is far slower than a follower, but keeps leading", "node", w.ID, "cause", v.Cause, "evidence", v.Evidence, "because", obstacle)
	w.Memory.notice.Store(new(fmt.Sprintf("is a slow leader: %s. It keeps leading, because %s", v.Evidence, obstacle)))
}

// handOver makes one attempt to transfer leadership to the verdict's successor.
func (w *slowLeaderWatch) handOver(ctx context.Context, v slowness.Verdict, reading slowness.Reading) {
	w.Memory.judge.Attempt(time.Now())
	w.report(reading)
	w.Metrics.SlowHandovers.WithLabelValues(string(v.Cause)).Inc()
	w.Logger.Warn("this leader is far slower than a follower; it transfers leadership", "node", w.ID, "cause", v.Cause, "evidence", v.Evidence, "to", v.Successor)
	w.Memory.notice.Store(new(fmt.Sprintf("is a slow leader: %s. It transfers leadership to %s", v.Evidence, v.Successor)))

	// Replication runs over old connections. Clients could not use a successor that accepts no new ones, and it
	// would soon give leadership up again (I26).
	err := w.Node.Probe(v.Successor)
	if err == nil {
		// The batches in flight need a few more rounds at this node's own pace.
		const rounds = 8
		drain := min(rounds*(reading.Late+reading.Sync), maxSlowDrain)
		bounded, cancel := context.WithTimeout(ctx, w.TransferTimeout+drain)
		defer cancel()
		err = w.Node.Transfer(bounded, v.Successor)
	}
	if err != nil && ctx.Err() == nil {
		w.Logger.Warn("this slow leader could not transfer leadership", "node", w.ID, "to", v.Successor, "err", err)
	}
}
