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

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/raftstore"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/batcher"
	"github.com/logd-io/logd/pkg/replica/divergence"
	"github.com/logd-io/logd/pkg/replica/followers"
	"github.com/logd-io/logd/pkg/replica/machine"
	"github.com/logd-io/logd/pkg/replica/packer"
	"github.com/logd-io/logd/pkg/replica/raftlog"
	"github.com/logd-io/logd/pkg/replica/raftnet"
)

// engine is one run of Raft with the goroutines that serve it. A replica has at most one at a time.
// Installing a checkpoint ends it and starts another over the same stores.
type engine struct {
	r     *Replica
	raft  *raft.Raft
	trans *raftnet.Transport
	fsm   *fsm
	batch *batcher.Batcher
	reads *reads
	ticks tickTimer

	packer *packer.Packer
	start  logStart

	detector  *divergence.Detector
	migration atomic.Pointer[string] // why the switch of an old format waits; see View.Migration

	followers *followers.Table // the followers' answers to this node while it leads
	outbox    remarksOutbox    // this node's remarks for its leader

	loggedUnreached string // the nodes that cannot connect to this one, as last logged; used only by handover

	changed  chan struct{} // capacity 1: "something a View shows may have changed"
	maintain chan struct{} // capacity 1: "a checkpoint or retention may be due"
	done     chan struct{} // closed when Raft's goroutines have ended
	stop     chan struct{} // closed after e.done; ends the engine's goroutines
	wg       sync.WaitGroup

	transferring chan struct{} // capacity 1: "a transfer of leadership has begun"

	stopping atomic.Bool // stopEngine was called

	leaderTerm atomic.Uint64 // newest term in which this node led and applied an entry of its own
	ready      atomic.Bool   // once true, stays true
}

// startEngine starts Raft over the replica's stores. r.lifecycleMu must be held.
func (r *Replica) startEngine() (err error) {
	e := &engine{
		r:        r,
		changed:  make(chan struct{}, 1),
		maintain: make(chan struct{}, 1),
		done:     make(chan struct{}),
		stop:     make(chan struct{}),

		transferring: make(chan struct{}, 1),
	}
	e.reads = newReads(e.readRound)
	e.followers = followers.New(r.cfg.ID, r.cfg.Heartbeat)
	e.detector = e.newDetector()
	e.packer = e.newPacker()
	snaps := r.store.Snapshots()
	log := r.store.Log()
	logger := raftlog.New(r.logger, e.stopping.Load)
	e.fsm = &fsm{
		log: log, topics: r.topics, cluster: r.cluster, fail: r.store.Fail, onApplied: e.onApplied, m: machine.New(),
		checkpointEntries: r.cfg.CheckpointEntries, checkpointBytes: r.cfg.CheckpointBytes,
		onCompared: e.detector.Compared, probe: r.probe, isCaughtUp: e.ready.Load,
	}
	e.fsm.result.Touched = make(map[record.Consumer]struct{})
	if r.probe != nil && r.probe.OnMachine != nil {
		r.probe.OnMachine(e.fsm.m, 0)
	}
	e.trans = raftnet.New(r.netOptions(e, snaps, logger.Named("transport")))
	conf := raftConfig(r.cfg.ID, r.cfg.Heartbeat, logger.Named("raft"))
	err = r.guard(func() (err error) {
		if !r.store.HasCheckpoint() {
			// Nothing will be restored: every entry is applied from the first on.
			if err := log.Rewind(log.Start().Offset); err != nil {
				return err
			}
			r.topics.Load(e.fsm.m)
		}
		r.store.TakeInterrupted() // clears the flag of the previous Raft, which has ended
		e.raft, err = r.newRaft(conf, e, snaps)
		return err
	})
	if err != nil {
		return errors.Join(fmt.Errorf("start raft: %w", err), e.trans.Close())
	}
	e.batch = batcher.New(batcher.Config{
		Apply: func(b []byte) raft.ApplyFuture { return e.raft.Apply(b, 0) }, NotLeader: e.notLeader, Term: e.term, Log: log,
		State: e.fsm, Topics: r.topics, MaxBytes: r.cfg.MaxInFlightBytes, Done: e.done, Stop: e.stop, Metrics: r.metrics.batches,
		HasDigests: e.ticks.isEnabled.Load,
	})
	e.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if s, ok := o.Data.(raft.RaftState); ok && r.probe != nil && r.probe.State != nil {
			r.probe.State(s, e.term())
		}
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState, raft.PeerObservation:
			wait.Wake(e.changed)
		}
		return false // send nothing: the woken goroutine reads Raft's state itself
	}))
	r.engine.Store(e) // before e.runVotes looks up the voters
	for _, f := range []func(){e.batch.Run, e.watch, e.maintenance, e.retain, e.keepUnfinished, e.handover, e.detector.Run, e.catchUp, e.runVotes, e.probeLeader, e.paceHeartbeats, e.runTicks, e.sweepQueues, e.runPacker, e.indexKeys, e.explainMigration} {
		e.wg.Go(f)
	}
	wait.Wake(e.changed)
	return nil
}

// netOptions returns what the transport of e needs. snaps is Raft's store of checkpoints.
func (r *Replica) netOptions(e *engine, snaps *raftstore.Snapshots, logger hclog.Logger) raftnet.Options {
	log := r.store.Log()
	opt := raftnet.Options{
		ID: r.cfg.ID, Cluster: r.cluster, Dial: r.cfg.Dial, ServePacks: e.packer.Serve, Logger: logger,
		Start:    func() (uint64, uint64) { s := log.Start(); return s.Index, s.Term },
		Restored: snaps.EndStartup, OnAppend: e.onLeaderCommit, HasToReplicate: e.isReplicatingTo, Install: e.install, Answers: e.reads.answers,
		IsDiskLow: r.reserve.IsLow, DiskFullCount: r.store.DiskFullCount, Answered: e.followers.Record, Remarks: e.remarks,
		Admit: r.reserve.Admit, IsCandidacyDelayed: func() bool { return r.candidacy.isDelayed(time.Now()) },
		Votes: r.votes, Term: r.store.Term, VoterIDs: e.voterIDs, IsLeaderless: e.isLeaderless,
		Commit: func() uint64 { return e.raft.CommitIndex() }, AnswerTTL: r.cfg.Heartbeat / 10,
	}
	if r.probe != nil && r.probe.Transport != nil {
		r.probe.Transport(&opt)
	}
	return opt
}

// newRaft starts Raft, through the probe of a test if there is one.
func (r *Replica) newRaft(conf *raft.Config, e *engine, snaps *raftstore.Snapshots) (*raft.Raft, error) {
	r.store.SetStarting(true)
	defer r.store.SetStarting(false)
	p := r.probe
	var logs raft.LogStore = r.store
	var stable raft.StableStore = r.store
	if p != nil && p.Stores != nil {
		logs, stable = p.Stores(r.store)
	}
	// In a copy that was made file by file, the term can be older than the log. Raft would then obey a deposed leader,
	// and let it replace committed entries of a later term.
	if newest := r.newestEntry(); newest.Term > r.store.Term() {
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
		p.Started(r.probeEngine(e, ra))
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
	_ = e.trans.Close()                               // first: RPCs under way would keep Raft waiting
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
	e.ticks.observe(e.fsm.m)
	e.reads.wakeWaiters()
	if e.r.engine.Load() == e && e.raft.State() == raft.Leader {
		e.trans.Committed(d.visibleChanges)
	}
	if d.checkpoint || d.retain {
		wait.Wake(e.maintain)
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
func (e *engine) term() uint64 { return e.r.store.Term() }

// notLeader returns the error for a batch that was certainly not appended.
func (e *engine) notLeader() error {
	for {
		term := e.term()
		_, id := e.raft.LeaderWithID()
		if term != e.term() {
			continue // otherwise the error could pair a term with the leader of another term
		}
		if id == raft.ServerID(e.r.cfg.ID) {
			id = "" // this node has just stepped down
		}
		return &NotLeaderError{LeaderID: string(id), Term: term}
	}
}

// isReplicatingTo reports whether this node leads in that term and has that peer.
func (e *engine) isReplicatingTo(id string, term uint64) bool {
	if e.r.engine.Load() != e || e.raft.State() != raft.Leader || e.term() != term {
		return false // e.raft may be nil until r.engine points to e
	}
	return slices.ContainsFunc(e.peers(), func(p Peer) bool { return p.ID == id })
}
