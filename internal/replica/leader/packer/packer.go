// Package packer moves records from the log into packs, and keeps each node's files equal to the manifest, which is the
// replicated list of packs. DESIGN.md has the rules.
//
// The leader runs one task at a time (leader.go, plan.go). A task writes new files, the members fetch and verify them
// (confirm.go), and a swap entry puts them into the manifest. Each node then removes the replaced files (keeper.go).
package packer

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// tickInterval is how often a packer looks for work that no event announces.
const tickInterval = time.Second

// Node is one run of Raft, as a packer needs it.
type Node interface {
	// Applied returns the index of an entry whose effects Rule and the catalog show.
	Applied() uint64
	Rule(topic uint64) manifest.Rule
	Cluster() Cluster
	Disk() Disk
	// Retention returns the cluster's limits.
	Retention() retention.Limits
	// Dial opens a connection that the peer passes to Serve.
	Dial(ctx context.Context, id string) (net.Conn, error)
	// Propose commits a swap. It fails unless the nodes that have confirmed it are a majority of the voters (S1).
	// It also fails if Packer.RemovesYoungTombstones.
	Propose(ctx context.Context, s *manifest.Swap, confirmed []string) error
	// ShortenLog asks the node to remove the segments that it no longer needs, and does not wait. It returns the newest
	// purge whose records have left the log, and whether the next purge needs a flush by the leader first.
	ShortenLog() (purged uint64, needsFlush bool)

	// SetBucket commits the state of the bucket.
	SetBucket(ctx context.Context, b *manifest.Bucket) error
	// CheckLeader returns nil if a majority still takes this node for the leader of that term.
	CheckLeader(ctx context.Context, term uint64) error
	// HasChanged and Freeze are those of the machine. HasChanged takes no lock.
	HasChanged() bool
	Freeze() *machine.Frozen
}

// Cluster is the cluster as this node sees it.
type Cluster struct {
	Term            uint64
	Leader          string
	Members, Voters []string
	IsLeader        bool // this node leads, has applied an entry of its term, and may propose
	IsReady         bool
}

// IsMajority reports whether ids include a majority of the voters.
func IsMajority(ids, voters []string) bool {
	return len(slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return !slices.Contains(ids, id) })) >= election.Quorum(len(voters))
}

// Config is what New needs.
type Config struct {
	ID           string
	ClusterID    string
	Bucket       bucket.Config
	Node         Node
	Catalog      *catalog.Catalog
	Log          *commitlog.Log
	SegmentBytes int64
	FlushAge     time.Duration    // how long records may stay unpacked while there are few
	Clock        func() time.Time // for reports and estimates
	Guarded      clock.Source     // for the age of tombstones
	// Outdated returns the current settings of the topics whose topic blocks would keep more records. Nothing of such a
	// topic may be deleted until the voters agree (I18).
	Outdated func() map[string]record.TopicConfig
	// DisputesLag reports whether topic blocks may give an outdated topic a longer compaction_lag. It may be nil.
	DisputesLag func(name string, current record.TopicConfig) bool
	Logger      hclog.Logger
	Metrics     *Metrics
}

// Packer works for one run of Raft.
type Packer struct {
	Config
	bucketWork
	packs     *pack.Store
	startedAt time.Time
	throttle  throttle
	rounds    rounds

	plan, tend chan struct{} // capacity 1: wake the leader's loop, and the loop of every node
	files      chan struct{} // capacity 1: holds a token while a file is fetched, or files are removed
	verifying  chan struct{} // capacity 1: holds a token during a verification

	wanted       atomic.Pointer[manifest.File] // a reader lacks it
	usage        atomic.Pointer[Usage]
	lastReport   atomic.Pointer[costlyReport]
	loss         atomic.Pointer[Loss]
	purged       atomic.Uint64 // the newest purge that all files of this node satisfy
	isFlushDue   atomic.Bool   // FlushSoon was called
	shortage     atomic.Pointer[Shortage]
	flushTo      atomic.Uint64 // the highest argument of FlushTo
	isBuilding   atomic.Bool
	awaitsVoters atomic.Bool                              // the purge needs a pass that topic blocks dispute
	plannedLags  atomic.Pointer[map[uint64]time.Duration] // by topic, for the current pass
	lastFailure  atomic.Pointer[string]                   // nil: the last task succeeded

	awaitsTransaction atomic.Bool // the purge needs a pass beyond an open record
}

// New returns a packer that has yet to run.
func New(c Config) *Packer {
	p := &Packer{
		Config: c, packs: c.Catalog.Packs, startedAt: time.Now(), bucketWork: bucketWork{upload: make(chan struct{}, 1)},
		plan: make(chan struct{}, 1), tend: make(chan struct{}, 1), files: make(chan struct{}, 1), verifying: make(chan struct{}, 1),
	}
	p.usage.Store(&Usage{Usage: new(pack.Usage), View: new(catalog.View)})
	p.loss.Store(new(Loss))
	p.throttle.flushed = make(chan struct{}, 1)
	return p
}

// Run works until ctx ends.
func (p *Packer) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	if p.Bucket.Store != nil {
		wg.Go(func() { p.guardEmptyLog(ctx) }) // at once, so that it has decided when the first leader is elected
	}
	p.Node.ShortenLog() // the switch may need the space of records that were deleted before the last stop
	if p.awaitManifest(ctx) != nil {
		return
	}
	l := &leader{Packer: p}
	k := newKeeper(p)
	r := &reporter{Packer: p}
	wg.Go(func() { repeat(ctx, p.plan, counted(&p.rounds.tasks, l.step, l.hasWork)) })
	wg.Go(func() { repeat(ctx, p.tend, counted(&p.rounds.files, k.step, k.hasWork)) })
	wg.Go(func() { p.runThrottle(ctx) })
	wg.Go(func() { repeat(ctx, nil, p.rescan) })
	wg.Go(func() { repeat(ctx, nil, counted(&p.rounds.sizes, r.step, r.hasWork)) })
	if p.Bucket.Store != nil {
		wg.Go(func() { p.runBucket(ctx) })
	}
	repeat(ctx, nil, counted(&p.rounds.usage, p.measure, nil))
}

// awaitManifest waits until the node has replayed the entries of older formats, which have no manifest to judge files by.
func (p *Packer) awaitManifest(ctx context.Context) error {
	for {
		changed := p.Catalog.Changed()
		if p.Catalog.Format() >= entry.FormatTables {
			return nil
		}
		if err := wait.For(ctx, changed); err != nil {
			return err
		}
	}
}

// repeat calls step at each tick or signal, and again for as long as it returns true.
func repeat(ctx context.Context, wake <-chan struct{}, step func(context.Context) (again bool)) {
	tick := wait.NewTicker(tickInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		if step(ctx) {
			continue
		}
		select {
		case <-tick.C:
		case <-wake:
		case <-ctx.Done():
		}
	}
}

// withToken calls f while it holds the token of a channel.
func withToken(ctx context.Context, token chan struct{}, f func() error) error {
	select {
	case token <- struct{}{}:
		defer func() { <-token }()
		return f()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Wake tells the packer that the manifest has changed. It does not block.
func (p *Packer) Wake() {
	wait.Wake(p.plan)
	wait.Wake(p.tend)
}

// Want makes f the next file to fetch, if the manifest names it. It does not block.
func (p *Packer) Want(f manifest.File) { p.wanted.Store(&f) }

// FlushSoon makes a leader pack the whole log, and write at least one entry. It does not block.
func (p *Packer) FlushSoon() {
	p.isFlushDue.Store(true)
	wait.Wake(p.plan)
}

// FlushTo makes a leader pack the log up to a position, even if retention will delete those records soon. It does not block.
func (p *Packer) FlushTo(position record.Position) {
	for { // another caller may have asked for more
		earlier := p.flushTo.Load()
		if p.flushTo.CompareAndSwap(earlier, max(earlier, uint64(position))) {
			break
		}
	}
	wait.Wake(p.plan)
}

func (p *Packer) rules() manifest.Rules { return manifest.Rules(p.Node.Rule).Frozen() }

// Usage is a measurement of the runs of a view. It is immutable.
type Usage struct {
	*pack.Usage
	View    *catalog.View
	Applied uint64 // it knows the deletions up to this entry
	rules   uint64 // Catalog.RulesVersion
}

// Usage returns the last measurement. That is a second old, or older if there are very many topics and runs.
func (p *Packer) Usage() *Usage { return p.usage.Load() }

// Measure returns a new measurement.
func (p *Packer) Measure() *Usage {
	// Applied is read before the rules, or the measurement would claim deletions that it has not seen.
	u := &Usage{Applied: p.Node.Applied(), View: p.Catalog.View(), rules: p.Catalog.RulesVersion()}
	u.Usage = p.packs.Measure(u.View.Runs, p.rules())
	p.usage.Store(u)
	return u
}

// measure renews Usage if an entry may have changed it. It then pauses, so that it takes at most a fiftieth of a core.
func (p *Packer) measure(ctx context.Context) bool {
	last := p.Usage()
	applied := p.Node.Applied()
	switch {
	case last.Applied == applied && last.Unknown == nil:
	case last.Unknown == nil && last.View == p.Catalog.View() && last.rules == p.Catalog.RulesVersion():
		// The new entries have deleted and packed nothing, so the indexes need no visit.
		renewed := *last
		renewed.Applied = applied
		p.usage.CompareAndSwap(last, &renewed)
	default:
		began := time.Now()
		p.Measure()
		wait.SleepUnless(min(50*time.Since(began), 5*time.Minute), ctx.Done())
	}
	return false
}
