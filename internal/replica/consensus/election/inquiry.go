package election

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
)

const (
	// witnessTimeout is how long a starting node waits for witnesses. It is short, because they were just seen alive.
	witnessTimeout = time.Second
	// askPause is the time between two rounds of questions.
	askPause = 100 * time.Millisecond
)

// Cluster is a running Raft's access to the other nodes.
type Cluster struct {
	Heartbeat    time.Duration // Raft's heartbeat timeout
	IsLeaderless func() bool
	IsStopping   func() bool
	// HasCaughtUp reports whether this node has caught up with a leader that a majority has confirmed. Hearing from a
	// leader proves less: the request may be a late one from a deposed leader.
	HasCaughtUp func() bool
	// Members returns the nodes of this node's newest configuration, and Voters those with a vote.
	Members, Voters func() []string
	// Witnesses returns the nodes that were just seen alive, members or not. It may be nil.
	Witnesses func() []string
	// Ask returns the response of a node's Raft, and false if there is none before ctx ends.
	Ask func(ctx context.Context, id string) (Answer, bool)
	// Known returns the nodes to pass to AskRepairing. Both may be nil.
	Known func() []string
	// AskRepairing is like Ask, for a node that is not running Raft because it is repairing its data. The Answer is
	// empty if the node does not respond.
	AskRepairing func(ctx context.Context, id string) Answer
}

// inquiry asks the other nodes for the facts that Votes needs.
type inquiry struct {
	*Votes
	Cluster
}

// Run asks the other nodes how far this node had acknowledged, if it has just started, and resumes voting. Then it
// watches for frontiers that no voter can reach, until ctx ends. If every machine of a cluster was restored, the
// entries at some frontiers are on no disk, and no node would ever be elected.
func (v *Votes) Run(ctx context.Context, c Cluster) {
	q := &inquiry{v, c}
	if v.isUninformed() {
		q.askAtStart(ctx)
	}
	for {
		select {
		case <-v.blocked:
		case <-ctx.Done():
			return
		}
		if !wait.SleepUnless(AnswerTimeout, ctx.Done()) {
			return
		}
		if c.IsLeaderless() {
			frontiers := v.Frontiers.All() // read before asking: a later response then covers these frontiers, unless their entries are lost
			responses := q.askMembers(ctx)
			silent := q.noteSilent(responses)
			// A silent voter may have the entries, and giving them up would let a node without them lead.
			if len(silent) == 0 && c.IsLeaderless() && q.isRunning(ctx) {
				v.dropLostFrontiers(frontiers, responses)
			}
		}
	}
}

// progress holds the newest entry and the highest term that the nodes under repair have reported.
type progress struct {
	newest raftstore.EntryID // only the reports of voters count
	term   uint64
}

// askAtStart asks the other nodes until this node has caught up with a leader, or all voters have responded.
// The first round resumes voting, unless a voter under repair has the newest log. Any round may show that this node's
// data is outdated, since the voter that knows it may start much later. If ctx ends first, the next Run asks again.
func (q *inquiry) askAtStart(ctx context.Context) {
	began := time.Now()
	responses := make(map[string]Answer)
	var repairing progress
	var outdatedWarning, withheldWarning, repairWarning sync.Once
	for {
		maps.Copy(responses, q.askAll(ctx))
		repairing = q.askRepairing(ctx, responses, repairing)
		silent := q.noteSilent(responses)
		leaderless := q.IsLeaderless()
		if !q.isRunning(ctx) {
			return
		}
		informed := len(silent) == 0 || q.HasCaughtUp() || !q.isUninformed()
		frontier, behind := q.ownFrontier()
		mayWaitForRepair := !informed && leaderless && time.Since(began) < repairTimeout
		switch {
		case behind:
			// This node may have acknowledged more than the other nodes have recorded.
			q.Frontiers.Raise(q.self, newestLogEnd(frontier, responses))
			outdatedWarning.Do(func() {
				// After a power loss, the only voter that knew of the loss may be down, so the node must remember it itself.
				q.Frontiers.store()
				q.logger.Warn("this node lacks entries that it had acknowledged: its data directory is older than its last run, "+
					"for example because it was restored or copied; the node fetches the entries, and votes only for nodes that have them",
					"node", q.self, "acknowledged", frontier.Index, "term", frontier.Term, "has", q.Newest().Index)
			})
			if !informed && leaderless {
				withheldWarning.Do(func() { q.logger.Error("this node "+withheldReason(silent), "node", q.self) })
			}
			q.resume(responses, repairing.term, q.Heartbeat)
		case !q.isSuspended():
		case mayWaitForRepair && q.isBeyondAll(repairing.newest, responses):
			repairWarning.Do(func() {
				q.logger.Warn("a voter with a newer log is not running Raft, and this node waits for it before it votes",
					"node", q.self, "silent", silent, "at_most", repairTimeout)
			})
		default:
			q.resume(responses, repairing.term, q.Heartbeat)
		}
		if informed {
			q.setInformed()
			return
		}
		if !wait.SleepUnless(askPause, ctx.Done()) {
			return
		}
	}
}

// isRunning reports whether Raft still runs. A Raft that stops has no voters, which must not pass for "none is silent".
func (q *inquiry) isRunning(ctx context.Context) bool { return ctx.Err() == nil && !q.IsStopping() }

// newestVoters returns the voters of the newest log among this node's and those that have responded.
func (q *inquiry) newestVoters(responses map[string]Answer) []string {
	newest := q.Newest()
	voters := q.Voters()
	for id, a := range responses {
		if last := a.Frontiers[id]; IsOlder(newest, last) {
			newest = last
			voters = a.voters()
		}
	}
	return slices.Sorted(slices.Values(voters))
}

// noteSilent records for Withheld, and returns, the other voters that have not reported the end of their log: they are
// down or corrupt, or their version has no frontiers.
func (q *inquiry) noteSilent(responses map[string]Answer) []string {
	silent := slices.DeleteFunc(q.newestVoters(responses), func(id string) bool {
		return id == q.self || responses[id].Frontiers[id] != raftstore.EntryID{}
	})
	q.mu.Lock()
	defer q.mu.Unlock()
	q.silent = silent
	return silent
}

// withoutResponse returns ids without this node and without the nodes that have responded.
func (q *inquiry) withoutResponse(ids []string, responses map[string]Answer) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(id string) bool { _, ok := responses[id]; return ok || id == q.self })
}

// isBeyondAll reports whether the logs of this node and of all nodes that have responded end before the entry m. That
// entry may be committed although no frontier shows it, because a leader's frontier spreads only with its next
// heartbeat.
func (q *inquiry) isBeyondAll(m raftstore.EntryID, responses map[string]Answer) bool {
	for id, a := range responses {
		if a.Frontiers == nil || !IsOlder(a.Frontiers[id], m) { // an older version does not report the end of its log
			return false
		}
	}
	return IsOlder(q.Newest(), m)
}

// askMembers polls all members, since a non-voter may have become a voter after the end of this node's log.
func (q *inquiry) askMembers(ctx context.Context) map[string]Answer {
	return q.poll(ctx, AnswerTimeout, q.Members())
}

// askAll polls the members, then the witnesses.
func (q *inquiry) askAll(ctx context.Context) map[string]Answer {
	responses := q.askMembers(ctx)
	maps.Copy(responses, q.askWitnesses(ctx, responses))
	return responses
}

// askWitnesses asks the witnesses that are not members and have not responded yet. If this node's data is from before a
// voter was replaced, the new voter may be the only one that knows what this node had acknowledged.
func (q *inquiry) askWitnesses(ctx context.Context, responses map[string]Answer) map[string]Answer {
	if q.Witnesses == nil {
		return nil
	}
	members := q.Members()
	nonMembers := slices.DeleteFunc(q.withoutResponse(q.Witnesses(), responses), func(id string) bool { return slices.Contains(members, id) })
	return q.poll(ctx, witnessTimeout, nonMembers)
}

// askRepairing asks the nodes of Cluster.Known that have not responded yet. It raises this node's frontier to what they
// report, and returns p, raised to their progress.
func (q *inquiry) askRepairing(ctx context.Context, responses map[string]Answer, p progress) progress {
	if q.Known == nil {
		return p
	}
	ctx, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	var mu sync.Mutex // guards p
	var asking sync.WaitGroup
	for _, id := range q.withoutResponse(q.Known(), responses) { // any of them may have become a voter since
		asking.Go(func() {
			a := q.AskRepairing(ctx, id)
			q.Frontiers.Raise(q.self, a.Frontiers[q.self])
			mu.Lock()
			defer mu.Unlock()
			last := a.Frontiers[id]
			p.term = max(p.term, a.Term, last.Term)
			if slices.Contains(q.Voters(), id) && IsOlder(p.newest, last) {
				p.newest = last
			}
		})
	}
	asking.Wait()
	return p
}

// poll asks the given nodes. If a node with a newer log responds, poll also asks that node's voters, since this
// node's configuration may be old. It returns when all have responded or the time limit is over. It raises this node's
// frontier to what they report.
func (q *inquiry) poll(ctx context.Context, limit time.Duration, ids []string) map[string]Answer {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	type reply struct {
		id string
		Answer
	}
	replies := make(chan *reply, maxNodes) // nil: a node that did not respond
	var asking sync.WaitGroup
	defer asking.Wait()
	asked := map[string]bool{q.self: true}
	waiting := 0
	ask := func(ids []string) {
		for _, id := range ids {
			// The bound is the capacity of replies. A further sender could block for ever after the timeout.
			if asked[id] || len(asked) > maxNodes {
				continue
			}
			asked[id] = true
			waiting++
			asking.Go(func() {
				a, ok := q.Ask(ctx, id)
				if !ok {
					replies <- nil
					return
				}
				replies <- &reply{id: id, Answer: a}
			})
		}
	}
	newest := q.Newest()
	ask(ids)
	responses := make(map[string]Answer)
	for ; waiting > 0; waiting-- {
		select {
		case a := <-replies:
			if a == nil {
				continue
			}
			responses[a.id] = a.Answer
			last := a.Frontiers[a.id]
			q.Frontiers.Raise(q.self, a.Frontiers[q.self])
			q.Frontiers.correct(a.id, last, a.Frontiers[replacedTermKey].Term)
			if IsOlder(newest, last) {
				newest = last
				ask(a.voters())
			}
		case <-ctx.Done(): // a dial may take longer
			return responses
		}
	}
	return responses
}
