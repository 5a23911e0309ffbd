// Package retention decides which records a cluster deletes, and proposes their deletion. It deletes by raising a
// topic's floor: the position below which its records count as deleted. Only the leader decides floors, and a floor
// never falls (I18 in replica's DESIGN.md).
//
// It has three mechanisms: one floor for all topics of an age (ages.go), cuts of single topics (cutter.go), and floors that
// spare unfinished jobs (keeper.go). Each node's maintenance then removes the files.
package retention

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/logd-io/logd/internal/base/atrest"
	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// roundPeriod is how often the leader checks for records to delete.
	roundPeriod = time.Second
	// roundTimeout bounds the commits of one round.
	roundTimeout = 10 * time.Second
)

// Config is what an Enforcer needs for as long as its node is open.
type Config struct {
	Catalog      *catalog.Catalog
	Log          *commitlog.Log
	Clock        *clock.Guard
	Settings     *lead.SettingsLock
	SegmentBytes int64

	// Agreed returns the limits that a majority of voters agrees to. It may be nil.
	Agreed func() Limits
	// Outdated returns the current configurations of the outdated topics, by name. A topic is outdated while a topic
	// block in a configuration file would keep more of its records than its current configuration does. Retention
	// deletes nothing of such a topic.
	Outdated func() map[string]record.TopicConfig
	// Yield drops a queue's jobs below an offset, and tells its next worker.
	Yield func(ctx context.Context, queue *machine.Consumer, before record.Offset) error
	// CheckCuts is catalog.Keys.CheckCuts, but first saves the tombstones that other partitions still need.
	CheckCuts func(ctx context.Context, base string, floors map[uint64]record.Position, until time.Time) (*entry.CutCheck, error)
	// FlushTo asks the packer to pack the records below a position.
	FlushTo func(record.Position)
	// SpareBytes returns the disk space that nothing else needs. If it is nil, no record waits for a reader; see ReportStart.
	SpareBytes func() uint64
	// DiskBytes returns the free space above the reserve, which bounds the jobs past their age. If it is nil, nothing does.
	DiskBytes func() uint64

	Logger     hclog.Logger
	Registerer prometheus.Registerer
}

// Enforcer holds a node's limits, and applies them while the node leads.
type Enforcer struct {
	cfg        Config
	limits     atomic.Pointer[Limits]
	metrics    metrics
	refusalLog rate.Sometimes
	starts     *starts
	// pinnedBytes is what pinned jobs take of the cluster's size, by the keepers' last round.
	pinnedBytes atomic.Int64
	// limitRounds counts the rounds of Run, and keeperRounds those of keepUnfinished, so that tests can wait for them.
	limitRounds, keeperRounds atrest.Loop

	termMu sync.Mutex
	term   uint64 // of the last call of beginTerm; guarded by termMu
}

// NewEnforcer returns an Enforcer with the given limits of the cluster.
func NewEnforcer(cfg Config, limits Limits) *Enforcer {
	e := &Enforcer{cfg: cfg, metrics: newMetrics(cfg.Registerer), refusalLog: rate.Sometimes{Interval: time.Minute}}
	e.starts = newStarts(cfg.Catalog)
	e.limits.Store(&limits)
	return e
}

// Limits returns this node's limits for the cluster.
func (e *Enforcer) Limits() Limits { return *e.limits.Load() }

// SetLimits replaces the limits. It waits up to ten seconds for a deletion in flight, so that none by the old limits follows.
func (e *Enforcer) SetLimits(limits Limits) {
	e.limits.Store(&limits) // first, so that the plans that wait for the lock see the new limits
	ctx, cancel := context.WithTimeout(context.Background(), roundTimeout)
	defer cancel()
	e.cfg.Settings.AwaitDeletions(ctx)
}

// LongestAge returns the longest age by which any topic with records deletes them.
func (e *Enforcer) LongestAge() time.Duration {
	longest := e.Limits().Age
	for age := range e.cfg.Catalog.Floors() {
		longest = max(longest, age)
	}
	for _, id := range e.cfg.Catalog.Keeping() {
		t, _ := e.cfg.Catalog.FindID(id)
		longest = max(longest, t.Config.RetainAge)
	}
	return longest
}

// Run enforces the limits while the node leads, until ctx ends.
func (e *Enforcer) Run(ctx context.Context, n lead.Node) {
	l := leader{Enforcer: e, node: n}
	e.starts.forgetDecisions()
	var wg sync.WaitGroup
	// Topics that spare jobs get their own goroutine. A plan of cuts may take seconds, and a topic that is full
	// must begin to refuse produces sooner than that.
	wg.Go(func() { l.keepUnfinished(ctx) })
	defer wg.Wait()

	byAge := &ages{leader: l}
	singly := &ageCuts{leader: l}
	cuts := newCutter(l)
	lead.Repeat(ctx, roundPeriod, func(ctx context.Context) {
		e.limitRounds.Begin()
		e.noteWaits() // also on a follower, or it would take old waits for new ones once it leads
		e.starts.sweep()
		term, isLeader := n.Term()
		if !isLeader {
			byAge.reset(basis{})
			e.starts.forgetDecisions()
			e.limitRounds.End(true)
			return
		}
		b := basis{term: term, limits: e.agreedLimits()}
		now := n.Now()
		l.beginTerm(term)
		e.starts.divide(e.spareBytes())
		blocked := byAge.round(ctx, b, now)
		singly.round(ctx, b, now, blocked)
		isComplete := cuts.round(ctx, b, now)
		awaitsClock := now.IsInDoubt && e.LongestAge() > 0
		e.limitRounds.End(isComplete && !awaitsClock)
	})
}

// Loops returns the loops that a test awaits until retention is at rest.
func (e *Enforcer) Loops() atrest.Loops {
	return atrest.Loops{"retention": &e.limitRounds, "retention that spares jobs": &e.keeperRounds}
}

func (e *Enforcer) spareBytes() uint64 {
	if e.cfg.SpareBytes == nil {
		return 0
	}
	return e.cfg.SpareBytes()
}

// agreedLimits returns the cluster's limits that this node may apply as leader.
func (e *Enforcer) agreedLimits() Limits {
	limits := e.Limits()
	if limits != (Limits{}) && e.cfg.Agreed != nil {
		return e.cfg.Agreed() // a node that has missed a reload would otherwise delete what the others keep
	}
	return limits
}

// leader is an Enforcer in one run of Raft.
type leader struct {
	*Enforcer
	node lead.Node
}

// basis is the term and the cluster's limits with which a round has planned. A plan is void once either changes.
type basis struct {
	term   uint64
	limits Limits // from agreedLimits
}

// isCurrent reports whether this node still leads in the term of b, with the same limits. The term matters because
// another leader may have changed any setting in between.
func (l leader) isCurrent(b basis) bool {
	term, isLeader := l.node.Term()
	return isLeader && term == b.term && l.agreedLimits() == b.limits
}

// settled calls f while no change of a setting is in flight.
func (l leader) settled(ctx context.Context, f func() error) error {
	return l.cfg.Settings.Settled(ctx, l.node, f)
}
