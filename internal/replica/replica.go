package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	"github.com/logd-io/logd/internal/replica/leader/admit"
	"github.com/logd-io/logd/internal/replica/leader/coordinator"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/leader/reserve"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
)

// Replica is one replicated log on one node. It opens the shared parts, starts and stops the engine, and passes its
// callers' requests on to them.
type Replica struct {
	*shared
	lock io.Closer // the lock on the data directory

	// lifecycleMu serialises starting and stopping Raft. It guards the fields after it.
	lifecycleMu sync.Mutex
	cluster     string // uuid, "" until bound; then it never changes
	running     bool   // Run is running
	closed      bool

	engine  atomic.Pointer[engine] // nil while Raft does not run
	closing chan struct{}          // closed by Close
	ended   chan struct{}          // closed when Run has returned; guarded by r.lifecycleMu until then

	restarts      chan struct{} // capacity 1: "start Raft again"; to Run
	ops           *vfs.Ops      // filesystem operations in progress
	submitter     *admit.Submitter
	scrubbedPacks atomic.Uint64 // bytes
}

// Open opens the stores in cfg.Dir, or makes them. It starts nothing; Run does.
func Open(cfg Config) (_ *Replica, err error) {
	if err := identity.CheckNode(cfg.ID); err != nil {
		return nil, err
	}
	setDefaults(&cfg)
	r := &Replica{shared: newShared(cfg), closing: make(chan struct{}), ended: make(chan struct{}), restarts: make(chan struct{}, 1)}
	cfg.FS, r.ops = vfs.Watch(cfg.FS)
	r.cfg.FS = cfg.FS
	if err := cfg.FS.MkdirAll(cfg.Dir); err != nil {
		return nil, fmt.Errorf("create %s: %w", cfg.Dir, err)
	}
	r.lock, err = datadir.Lock(cfg.FS, cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", cfg.Dir, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, r.lock.Close())
		}
	}()
	// Such data looks valid to Raft. The node would serve wrong records, or vote with half a log (I17, I20).
	if err := errors.Join(datadir.CheckDiverged(cfg.FS, cfg.Dir), datadir.CheckFinished(cfg.FS, cfg.Dir)); err != nil {
		return nil, err
	}
	uuid, err := datadir.LoadClusterID(cfg.FS, cfg.Dir)
	if err != nil {
		return nil, err
	}
	if uuid != "" {
		r.setCluster(uuid)
	}
	r.repair = repair.New(repair.Config{
		ID: cfg.ID, Heartbeat: cfg.Heartbeat, Node: &repairNode{Replica: r}, Source: cfg.Source, HasLostEntries: r.hasForgotten,
		Logger: r.logger, Installs: r.metrics.installs, Registerer: cfg.Registerer,
	})
	err = r.guard(func() (err error) {
		r.store, err = raftstore.Open(raftstore.Options{
			FS: cfg.FS, Dir: cfg.Dir, SegmentBytes: cfg.SegmentBytes, CacheBytes: cfg.CacheBytes, ZeroAheadBytes: cfg.ZeroAheadBytes,
			AllowDamage: cfg.Source != nil, OnDamage: r.corruptionFound,
			IsLeader: r.isRaftLeader, OnRefused: func() { wait.Wake(r.restarts) }, OnTruncate: r.beforeReplace,
			OnFatal: r.fail, Logger: r.logger.Named("store"), Registerer: cfg.Registerer,
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	// Without its uuid, the node could bring this log into any other cluster (I19).
	if uuid == "" && r.store.HasState() {
		err := &raftstore.CorruptError{Path: path.Join(cfg.Dir, datadir.ClusterIDFile), Reason: "missing, but there is raft state"}
		return nil, errors.Join(err, r.store.Close())
	}
	r.repair.Store = r.store
	r.topics = catalog.New(r.store.Log())
	r.topics.MinFormat = OldestFormat
	r.reserve = reserve.New(reserve.Config{
		FS: cfg.FS, Dir: cfg.Dir, Fixed: uint64(cfg.Reserve), Segment: uint64(cfg.SegmentBytes),
		Log: r.store.Log(), StateBytes: r.store.StateBytes, Packs: r.packSizes, Logger: r.logger, Registerer: cfg.Registerer,
	})
	if err := r.openPacks(); err != nil {
		return nil, errors.Join(err, r.store.Close())
	}
	r.openClock()
	r.consumers = dispatch.New(dispatchRaft{r}, r.topics)
	r.consumers.Clock = r.clock
	r.submitter = r.newSubmitter()
	r.groups = coordinator.New(dispatchRaft{r}.Refusal, r.logger.With("node", cfg.ID), cfg.Registerer)
	r.SetTopicLimits(cfg.TopicLimits)
	r.SetMaxTransactionTimeout(defaults.MaxTransactionTimeout)
	r.votes = election.New(election.Open(cfg.FS, cfg.Dir, cfg.ID, r.logger), r.newestEntry, r.logger)
	if r.store.HasState() { // a node without state has nothing to forget
		r.votes.Suspend(r.store.Term())
	}
	r.repair.WithSpace = r.reserve.WithBallast
	r.openRetention()
	r.registerLogMetrics(cfg.Registerer)
	r.registerVoteMetric()
	r.publish(r.idleView())
	return r, nil
}

func setDefaults(c *Config) {
	c.Heartbeat = cmp.Or(c.Heartbeat, defaults.HeartbeatTimeout)
	c.MaxInFlightBytes = cmp.Or(c.MaxInFlightBytes, defaults.MaxInFlightBytes)
	c.SegmentBytes = cmp.Or(c.SegmentBytes, commitlog.DefaultSegmentBytes)
	c.CheckpointEntries = cmp.Or(c.CheckpointEntries, CheckpointEntries)
	c.CheckpointBytes = cmp.Or(c.CheckpointBytes, CheckpointBytes)
	c.FirstFormat = cmp.Or(c.FirstFormat, Format)
	c.FlushAge = cmp.Or(c.FlushAge, FlushAge)
	c.AnnounceInterval = cmp.Or(c.AnnounceInterval, defaults.AnnounceInterval)
	c.Bucket.CacheBytes = cmp.Or(c.Bucket.CacheBytes, defaults.BucketCacheBytes)
	c.Bucket.PointInterval = cmp.Or(c.Bucket.PointInterval, defaults.RestorePointInterval)
	c.Bucket.DeleteDelay = cmp.Or(c.Bucket.DeleteDelay, defaults.BucketDeleteDelay)
	if c.OutdatedTopics == nil {
		c.OutdatedTopics = func() map[string]record.TopicConfig { return nil }
	}
	if c.CPU == nil {
		c.CPU = func() (time.Duration, float64) { return 0, 0 }
	}
	if c.KeepsSlowLeader == nil {
		c.KeepsSlowLeader = func() bool { return false }
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
}

func (r *Replica) setCluster(uuid string) {
	r.cluster = uuid
	r.uuid.Store(&uuid)
}

// Run starts Raft, once the node belongs to a cluster, and keeps it going until
// ctx ends, Close is called, Raft stops by itself (ErrRaftStopped) or a fault
// makes that impossible (*FatalError). It may be called once.
func (r *Replica) Run(ctx context.Context) error {
	r.lifecycleMu.Lock()
	if r.running || r.closed {
		r.lifecycleMu.Unlock()
		return ErrClosed
	}
	r.running = true
	r.topics.Packs.KeepOpen(maxOpenPacks())
	stop := make(chan struct{})
	var watches sync.WaitGroup
	watches.Go(func() { r.reserve.Run(stop) })
	watches.Go(func() { r.watchDisk(stop) })
	watches.Go(func() { r.clock.Run(stop) })
	watches.Go(func() { r.votes.Frontiers.Persist(stop) })
	var err error
	if r.cluster != "" {
		err = r.startUnlessCorrupt()
	}
	r.lifecycleMu.Unlock()
	if err == nil {
		repairCtx, stopRepairs := context.WithCancel(ctx)
		var repairs sync.WaitGroup
		if r.cfg.Source != nil {
			repairs.Go(func() { r.repair.Run(repairCtx) })
		}
		if r.cfg.ScrubRate > 0 {
			s := repair.Scrubber{
				ID: r.cfg.ID, Store: r.store, Packs: r.topics.Packs, PackBytes: &r.scrubbedPacks,
				FS: r.cfg.FS, Dir: r.cfg.Dir, Rate: r.cfg.ScrubRate, Guard: r.guard, Logger: r.logger,
			}
			repairs.Go(func() { s.Run(repairCtx) })
		}
		err = r.serve(ctx)
		stopRepairs()
		r.waitUnlessHung(repairs.Wait)
	}
	r.lifecycleMu.Lock()
	defer r.lifecycleMu.Unlock()
	r.running, r.closed = false, true
	r.topics.Packs.CloseBucket() // first, since tasks may be waiting for it
	r.stopEngine()
	close(stop)
	r.waitUnlessHung(watches.Wait)
	r.waitUnlessHung(func() { r.topics.Packs.KeepOpen(0) })
	close(r.ended)
	return err
}

// maxOpenPacks returns how many packs, indexes and key files stay open. Connections and segments need most descriptors.
func maxOpenPacks() int { return min(netlimit.FileLimit()/32, 1024) }

func (r *Replica) serve(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.closing:
			return nil
		case <-r.fatal:
			return &FatalError{Err: r.fatalErr}
		case <-r.stopped:
			return ErrRaftStopped
		case in := <-r.installs:
			if err := r.reinstall(in); err != nil {
				r.fail(err)
			}
		case <-r.restarts:
			if err := r.restart(); err != nil {
				r.fail(err)
			}
		}
	}
}

// isRaftLeader reports whether this node's Raft leads. On Raft's main goroutine, the result cannot go stale.
func (r *Replica) isRaftLeader() bool {
	e := r.engine.Load()
	return e != nil && e.raft.State() == raft.Leader
}

// restart starts Raft again from the stored state. Raft has adopted a configuration that the full disk
// refused, and would otherwise use it to count votes, commit and take checkpoints.
func (r *Replica) restart() error {
	r.lifecycleMu.Lock()
	defer r.lifecycleMu.Unlock()
	if r.engine.Load() == nil {
		return nil
	}
	r.logger.Warn("a change of the configuration was refused: the disk is full; this node restarts raft", "node", r.cfg.ID)
	r.stopEngine()
	r.repair.Wake() // if Raft cannot be started, the repair has to know
	return r.startUnlessCorrupt()
}

// Close ends Run, waits for it and for everything it started, and releases the
// data directory. Calling it again is harmless. While a write hangs nothing can
// be released; only the end of the process does that.
func (r *Replica) Close() error {
	r.lifecycleMu.Lock()
	select {
	case <-r.closing:
		r.lifecycleMu.Unlock()
		return nil
	default:
		close(r.closing)
	}
	defer r.topics.Close()
	running := r.running
	r.closed = true
	r.lifecycleMu.Unlock()
	if running {
		<-r.ended
	}
	// The lock stays: the write that hangs could still land in files that another process has opened (I14).
	if wait.IsClosed(r.hung) {
		<-r.fatal
		return &FatalError{Err: r.fatalErr}
	}
	return errors.Join(r.store.Close(), r.lock.Close())
}

// HasState reports whether this node was ever part of a cluster.
func (r *Replica) HasState() bool { return r.store.HasState() }

// Log returns the log, for reads. It stays the same until Close.
func (r *Replica) Log() *commitlog.Log { return r.store.Log() }

// Raft returns the running Raft, or nil. Only autopilot may use it. Installing a checkpoint replaces it.
func (r *Replica) Raft() *raft.Raft {
	if e := r.engine.Load(); e != nil {
		return e.raft
	}
	return nil
}

// Accept takes over a connection that was dispatched to logd-raft/1, from a node
// whose certificate has that name. It does not wait.
func (r *Replica) Accept(conn net.Conn, certName string) {
	if e := r.engine.Load(); e != nil {
		e.trans.Accept(conn, certName)
		return
	}
	_ = conn.Close() // in no cluster, or between two runs of Raft: the peer tries again
}
