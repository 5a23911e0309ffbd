package replica

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/divergence"
	"github.com/logd-io/logd/internal/replica/consensus/followers"
	"github.com/logd-io/logd/internal/replica/consensus/raftlog"
	"github.com/logd-io/logd/internal/replica/consensus/raftnet"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/leader/handover"
	"github.com/logd-io/logd/internal/replica/leader/maintenance"
	"github.com/logd-io/logd/internal/replica/leader/packer"
	"github.com/logd-io/logd/internal/replica/leader/space"
	"github.com/logd-io/logd/internal/replica/leader/upkeep"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// engine is one run of Raft with the goroutines that serve it. A replica has at most one at a time.
// Installing a checkpoint ends it and starts another over the same stores.
type engine struct {
	*shared
	raft  *raft.Raft
	trans *raftnet.Transport
	fsm   *fsm
	batch *batcher.Batcher
	reads *reads
	ticks *upkeep.Ticks

	packer     *packer.Packer
	maintainer *maintenance.Maintainer
	handover   *handover.Rules
	space      *space.Guard

	detector  *divergence.Detector
	migration atomic.Pointer[string] // why the switch of an old format waits; see View.Migration
	// migratingTerm is the term in which this node, as the leader, has applied its whole log and found an old format.
	migratingTerm atomic.Uint64

	followers *followers.Table // the followers' responses to this node while it leads
	outbox    remarksOutbox    // this node's remarks for its leader

	changed chan struct{} // capacity 1: "something a View shows may have changed"
	done    chan struct{} // closed when Raft's goroutines have ended
	stop    chan struct{} // closed after e.done; ends the engine's goroutines
	wg      sync.WaitGroup

	transferring chan struct{} // capacity 1: "a transfer of leadership has begun"

	hasStarted atomic.Bool // e.raft is set
	stopping   atomic.Bool // stopEngine was called

	leaderTerm atomic.Uint64 // newest term in which this node led and applied an entry of its own
	ready      atomic.Bool   // once true, stays true
}

// startEngine starts Raft over the replica's stores. r.lifecycleMu must be held.
func (r *Replica) startEngine() error {
	e := newEngine(r.shared)
	if err := e.startRaft(); err != nil {
		return err
	}
	r.engine.Store(e) // before the View can show a leader, whose callers need the engine
	e.startLoops()
	return nil
}

func newEngine(s *shared) *engine {
	e := &engine{
		shared:  s,
		changed: make(chan struct{}, 1),
		done:    make(chan struct{}),
		stop:    make(chan struct{}),

		transferring: make(chan struct{}, 1),
	}
	e.reads = newReads(e.readRound)
	e.followers = followers.New(s.cfg.ID, s.cfg.Heartbeat)
	e.detector = e.newDetector()
	e.packer = e.newPacker()
	e.fsm = &fsm{
		log: s.store.Log(), topics: s.topics, cluster: s.clusterID(), fail: s.store.Fail, onApplied: e.onApplied, m: machine.New(),
		checkpointEntries: s.cfg.CheckpointEntries, checkpointBytes: s.cfg.CheckpointBytes,
		onCompared: e.detector.Compared, probe: s.probe, isCaughtUp: e.ready.Load, clock: s.clock,
	}
	e.fsm.result.Touched = make(map[record.Consumer]struct{})
	if s.probe != nil && s.probe.OnMachine != nil {
		s.probe.OnMachine(e.fsm.m, 0)
	}
	e.space = e.newSpaceGuard()
	e.maintainer = e.newMaintainer()
	e.handover = e.newHandoverRules()
	e.ticks = &upkeep.Ticks{
		HasSpace: func() bool { return !e.space.IsShort() },
		IDs:      s.metrics.requestIDs, Window: s.metrics.requestIDWindow, Logger: s.logger,
	}
	return e
}

func (e *engine) startRaft() (err error) {
	snaps := e.store.Snapshots()
	log := e.store.Log()
	logger := raftlog.New(e.logger, e.stopping.Load)
	e.trans = raftnet.New(e.netOptions(snaps, logger.Named("transport")))
	conf := raftConfig(e.cfg.ID, e.cfg.Heartbeat, logger.Named("raft"))
	err = e.guard(func() (err error) {
		if !e.store.HasCheckpoint() {
			// Nothing will be restored: every entry is applied from the first on.
			if err := log.Rewind(log.Start().Offset); err != nil {
				return err
			}
			e.topics.Load(e.fsm.m)
		}
		e.store.TakeInterrupted() // clears the flag of the previous Raft, which has ended
		e.raft, err = e.newRaft(conf, snaps)
		return err
	})
	if err != nil {
		return errors.Join(fmt.Errorf("start raft: %w", err), e.trans.Close())
	}
	e.batch = batcher.New(batcher.Config{
		Apply: func(b []byte) raft.ApplyFuture { return e.raft.Apply(b, 0) }, NotLeader: e.notLeader, Term: e.term, Log: log,
		State: e.fsm, Topics: e.topics, MaxBytes: e.cfg.MaxInFlightBytes, Done: e.done, Stop: e.stop, Metrics: e.metrics.batches,
		RoundTime: roundTime(e.cfg.Heartbeat),
	})
	e.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if s, ok := o.Data.(raft.RaftState); ok && e.probe != nil && e.probe.State != nil {
			e.probe.State(s, e.term())
		}
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState, raft.PeerObservation:
			wait.Wake(e.changed)
		}
		return false // send nothing: the woken goroutine reads Raft's state itself
	}))
	e.hasStarted.Store(true)
	return nil
}

// startLoops starts the goroutines of the engine.
func (e *engine) startLoops() {
	ctx := e.trans.Context()
	e.wg.Go(e.batch.Run)
	e.wg.Go(e.watch)
	e.wg.Go(e.detector.Run)
	e.wg.Go(e.catchUp)
	e.wg.Go(e.runVotes)
	e.wg.Go(e.explainMigration)
	e.wg.Go(func() { e.topics.Keys.IndexKeys(e.stop) })
	e.wg.Go(func() { e.maintainer.Run(ctx) })
	e.wg.Go(func() { e.packer.Run(ctx) })
	e.wg.Go(func() { e.groups.Run(ctx, coordinatorNode{e}) })

	e.wg.Go(func() { e.handover.WatchFollowers(ctx) })
	e.wg.Go(func() { e.handover.WatchSpeed(ctx) })
	p := heartbeatPacer{shared: e.shared, raft: e.raft, followers: e.followers, transferring: e.transferring}
	e.wg.Go(func() { p.run(ctx) })
	if e.cfg.Dial != nil {
		e.wg.Go(func() { e.handover.WatchReach(ctx) })
	}

	// In case no entry follows the restored checkpoint. It must not block: the machine may be locked by a write that hangs.
	e.wg.Go(func() {
		defer e.fsm.UnlockMachine()
		e.ticks.Observe(e.fsm.LockMachine())
	})
	for _, loop := range e.loops() {
		e.wg.Go(func() { loop(ctx, e) })
	}
	wait.Wake(e.changed)
}

// isRunning reports whether e is its replica's current engine. Raft calls back before e.raft is set, and after its stop.
func (e *engine) isRunning() bool { return e.hasStarted.Load() && !e.stopping.Load() }

// isRaftLeader reports whether this node's Raft leads. On Raft's main goroutine, the result cannot go stale.
func (e *engine) isRaftLeader() bool { return e.isRunning() && e.raft.State() == raft.Leader }

// netOptions returns what the transport of e needs. snaps is Raft's store of checkpoints.
func (e *engine) netOptions(snaps *raftstore.Snapshots, logger hclog.Logger) raftnet.Options {
	log := e.store.Log()
	opt := raftnet.Options{
		ID: e.cfg.ID, Cluster: e.clusterID(), Dial: e.cfg.Dial, ServePacks: e.packer.Serve, Logger: logger,
		Start:    func() (uint64, uint64) { s := log.Start(); return s.Index, s.Term },
		Restored: snaps.EndStartup, OnAppend: e.onLeaderCommit, HasToReplicate: e.isReplicatingTo, Install: e.install, Answers: e.reads.responses,
		IsDiskLow: e.reserve.IsLow, DiskFullCount: e.store.DiskFullCount, Answered: e.followers.Record, Remarks: e.remarks,
		Admit: e.reserve.Admit, IsCandidacyDelayed: func() bool { return e.candidacy.isDelayed(time.Now()) },
		Votes: e.votes, Term: e.store.Term, VoterIDs: e.voterIDs, IsLeaderless: e.isLeaderless,
		Commit: func() uint64 { return e.raft.CommitIndex() }, AnswerTTL: e.cfg.Heartbeat / 10,
		GetLog: e.store.GetLog,
	}
	if e.probe != nil && e.probe.Transport != nil {
		e.probe.Transport(&opt)
	}
	return opt
}

// newRaft starts Raft, through the probe of a test if there is one.
func (e *engine) newRaft(conf *raft.Config, snaps *raftstore.Snapshots) (*raft.Raft, error) {
	e.store.SetStarting(true)
	defer e.store.SetStarting(false)
	p := e.probe
	var logs raft.LogStore = e.store
	var stable raft.StableStore = e.store
	if p != nil && p.Stores != nil {
		logs, stable = p.Stores(e.store)
	}
	logs = e.handover.TimeSyncs(logs)
	// In a copy that was made file by file, the term can be older than the log. Raft would then obey a deposed leader,
	// and let it replace committed entries of a later term.
	if newest := e.newestEntry(); newest.Term > e.store.Term() {
		if err := raftstore.SetTerm(stable, newest.Term); err != nil {
			return nil, err
		}
	}
	if p == nil {
		return raft.NewRaft(conf, e.fsm, pushedLog{logs, e}, stable, snaps, e.trans)
	}
	if p.CommitTimeout > 0 {
		conf.CommitTimeout = p.CommitTimeout
	}
	ra, err := raft.NewRaft(conf, e.fsm, pushedLog{logs, e}, stable, snaps, e.trans)
	if err == nil && p.Started != nil {
		p.Started(e.probeEngine(ra))
	}
	return ra, err
}

// stopEngine ends Raft and everything that serves it, and waits for it, unless
// a write hangs. Batches in flight end with an unknown outcome. r.lifecycleMu must be
// held.
func (r *Replica) stopEngine() {
	e := r.engine.Swap(nil)
	if e == nil {
		return
	}
	e.stopping.Store(true)
	shutdown := e.raft.Shutdown()
	_ = e.trans.Close()                               // first: RPCs in flight would keep Raft waiting
	r.waitUnlessHung(func() { _ = shutdown.Error() }) // reports only the transport's Close
	close(e.done)
	close(e.stop)
	r.waitUnlessHung(func() {
		e.reads.rounds.Close()
		e.wg.Wait()
	})
	r.publish(r.idleView())
}

// onApplied runs on Raft's goroutine after every batch of applied entries, while the machine is locked.
func (e *engine) onApplied(d dueWork) {
	e.ticks.Observe(e.fsm.m)
	e.reads.wakeWaiters()
	if e.isRaftLeader() {
		e.trans.Committed(d.visibleChanges)
	}
	if d.checkpoint || d.retain {
		e.maintainer.Wake()
	}
	if d.packs {
		e.packer.Wake()
	}
	if d.config || d.format || !e.ready.Load() {
		wait.Wake(e.changed)
	}
}

// term returns Raft's current term without waiting for the disk. The library has no cheap accessor, but it stores
// each term just before it adopts it. By then it has stepped down and forgotten the last term's leader.
func (e *engine) term() uint64 { return e.store.Term() }

// notLeader returns the error for a batch that was certainly not appended.
func (e *engine) notLeader() error {
	for {
		term := e.term()
		_, id := e.raft.LeaderWithID()
		if term != e.term() {
			continue // otherwise the error could pair a term with the leader of another term
		}
		if id == raft.ServerID(e.cfg.ID) {
			id = "" // this node has just stepped down
		}
		return &NotLeaderError{LeaderID: string(id), Term: term}
	}
}

// isReplicatingTo reports whether this node leads in that term and has that peer.
func (e *engine) isReplicatingTo(id string, term uint64) bool {
	if !e.isRaftLeader() || e.term() != term {
		return false
	}
	return slices.ContainsFunc(e.peers(), func(p Peer) bool { return p.ID == id })
}
