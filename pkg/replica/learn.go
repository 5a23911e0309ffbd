package replica

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/raftstore"
	"github.com/logd-io/logd/pkg/replica/election"
)

// learn asks the other voters, once per process, how far this node had acknowledged. Then it watches for
// frontiers that no voter can reach. If every machine of a cluster was restored, the entries at some frontiers are
// on no disk, and no node would ever be elected.
func (e *engine) learn() {
	r := e.r
	if !r.rules.recalls {
		return
	}
	if !r.learned {
		said := e.askAtStart()
		if e.trans.Context().Err() != nil {
			return // the next run of Raft asks again
		}
		r.learned = true
		r.votes.Started(said, r.startTerm, r.cfg.Heartbeat)
	}
	for {
		select {
		case <-r.votes.Blocked:
		case <-e.stop:
			return
		}
		if !wait.Until(election.Patience, e.stop) {
			return
		}
		if e.isLeaderless() {
			frontiers := r.votes.Frontiers.All() // read before asking: a later answer then covers these frontiers, unless their entries are lost
			if said, everyone := e.askVoters(); everyone && e.isLeaderless() {
				r.votes.GiveUp(frontiers, said)
			}
		}
	}
}

// askAtStart returns the answers of the other nodes to this one, which has just started. If they show that
// its data is outdated, or that a repairing voter has the newest log, a silent voter may be the only one with the
// newest records. The node then goes on asking, until there is a leader or election.LongPatience is over.
func (e *engine) askAtStart() map[string]election.Answer {
	began := time.Now()
	said, _ := e.askVoters()
	maps.Copy(said, e.askWitnesses(said))
	newest := e.askRepairing(said)
	isOutdated := func() bool { return e.r.votes.IsFromThePast() || e.isBeyondAll(newest, said) }
	for first := true; isOutdated() && e.isLeaderless() && time.Since(began) < election.LongPatience; first = false {
		silent := slices.DeleteFunc(e.voterIDs(), func(id string) bool { _, ok := said[id]; return ok || id == e.r.cfg.ID })
		if len(silent) == 0 || !wait.Until(firstAsk, e.trans.Context().Done()) {
			break
		}
		if first && !e.r.votes.IsFromThePast() {
			e.r.logger.Warn("a voter with a newer log is not running Raft, and this node waits for it before it votes",
				"node", e.r.cfg.ID, "silent", silent, "at_most", election.LongPatience)
		} else if first {
			e.r.logger.Warn("this node lacks entries that it had acknowledged, and waits for silent voters before it votes: start them",
				"node", e.r.cfg.ID, "silent", silent, "at_most", election.LongPatience)
		}
		more, _ := e.askVoters()
		maps.Copy(said, more)
		newest = newer(newest, e.askRepairing(said))
	}
	return said
}

// isBeyondAll reports whether this node's log and all logs in said end before the entry m. That entry may be committed
// although no frontier shows it, because a leader's frontier spreads only with its next heartbeat.
func (e *engine) isBeyondAll(m raftstore.EntryID, said map[string]election.Answer) bool {
	for id, a := range said {
		if a.Frontiers == nil || !election.IsOlder(a.Frontiers[id], m) { // an older version does not tell
			return false
		}
	}
	return election.IsOlder(e.r.newest(), m)
}

func newer(a, b raftstore.EntryID) raftstore.EntryID {
	if election.IsOlder(a, b) {
		return b
	}
	return a
}

// askVoters asks the other nodes how far the voters had acknowledged, for election.Patience at most.
func (e *engine) askVoters() (said map[string]election.Answer, everyone bool) {
	ctx, cancel := context.WithTimeout(e.trans.Context(), election.Patience)
	defer cancel()
	var others []string
	for _, p := range e.peers() {
		others = append(others, p.ID) // a non-voter may have become a voter since
	}
	return e.r.votes.Poll(ctx, e.voterIDs(), others, e.trans.Ask)
}

// witnessPatience is how long a starting node waits for witnesses. It is short, because they were just seen alive.
const witnessPatience = time.Second

// askWitnesses asks the nodes of Config.Witnesses that are neither in this node's configuration nor in said. If
// this node's data is from before a voter was replaced, only the new voter may know what it had acknowledged.
func (e *engine) askWitnesses(said map[string]election.Answer) map[string]election.Answer {
	if e.r.cfg.Witnesses == nil {
		return nil
	}
	peers := e.peers()
	strangers := slices.DeleteFunc(e.r.cfg.Witnesses(), func(id string) bool {
		_, answered := said[id]
		return answered || slices.ContainsFunc(peers, func(p Peer) bool { return p.ID == id })
	})
	ctx, cancel := context.WithTimeout(e.trans.Context(), witnessPatience)
	defer cancel()
	more, _ := e.r.votes.Poll(ctx, nil, strangers, e.trans.Ask)
	return more
}

// askRepairing raises this node's frontier to what the nodes know that are up but not in said. A node that repairs its
// data runs no Raft, and answers only the calls of a repair. It returns the newest entry of the voters among them.
func (e *engine) askRepairing(said map[string]election.Answer) (newest raftstore.EntryID) {
	cfg := &e.r.cfg
	if cfg.Source == nil {
		return newest
	}
	known := cfg.Witnesses
	if known == nil {
		known = cfg.Source.Known
	}
	ctx, cancel := context.WithTimeout(e.trans.Context(), witnessPatience)
	defer cancel()
	var mu sync.Mutex // guards newest
	var asking sync.WaitGroup
	for _, id := range known() { // any of them may have become a voter since
		if _, answered := said[id]; answered || id == cfg.ID {
			continue
		}
		asking.Go(func() {
			st, _ := cfg.Source.Standing(ctx, id)
			frontiers, _ := election.Decode(st.Frontiers) // none from a silent node or an older version
			e.r.votes.Frontiers.Raise(cfg.ID, frontiers[cfg.ID])
			if slices.Contains(e.voterIDs(), id) {
				mu.Lock()
				defer mu.Unlock()
				newest = newer(newest, st.Newest)
			}
		})
	}
	asking.Wait()
	return newest
}

func (e *engine) isLeaderless() bool {
	_, leader := e.raft.LeaderWithID()
	return leader == ""
}

// voterIDs returns the voters of this node's newest configuration, none before Raft runs.
func (e *engine) voterIDs() []string {
	if e.r.engine.Load() != e {
		return nil // e.raft is not set before engine is
	}
	return votersOf(e.peers())
}

func votersOf(peers []Peer) (ids []string) {
	for _, p := range peers {
		if p.Voter {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// newest returns the newest entry of this node's log, the zero EntryID if the log is
// empty or that entry cannot be read.
func (r *Replica) newest() raftstore.EntryID {
	log := r.store.Log()
	for {
		last := log.Last()
		if start := log.Start(); last <= start.Index {
			return raftstore.EntryID{Index: start.Index, Term: start.Term}
		}
		e, err := log.Entry(last)
		if err == nil {
			return raftstore.EntryID{Index: e.Index, Term: e.Term}
		}
		if log.Last() == last {
			return raftstore.EntryID{}
		}
	}
}

// hasForgotten is repair.Config.Forgot.
func (r *Replica) hasForgotten(id string, first uint64, newest raftstore.EntryID) bool {
	m := r.votes.Frontiers.Of(id)
	return m.Index >= first && election.IsOlder(newest, m)
}

// replaces notes that a leader's entries replace this node's entries after below.
func (r *Replica) replaces(below raftstore.EntryID) {
	r.votes.Frontiers.Replaced(r.newest(), r.store.Term(), below)
}
