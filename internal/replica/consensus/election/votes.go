// Package election keeps a node from electing a leader that lacks acknowledged records.
//
// Raft is safe as long as every node keeps what it acknowledged and how it voted. A node that was restored
// from a snapshot of its machine does not. Frontiers records what each node had acknowledged, in memory and on
// disk, Votes has the rules that use the frontiers, inquiry.go asks the other nodes, and force.go is the operator's
// override.
package election

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
)

// Votes keeps a node with outdated data, such as a restored machine or a copied data directory, from
// electing a leader that lacks records which the node helped to commit. Those records would be lost
// silently.
//
// A node that starts asks every other voter for the newest entry that the node itself had acknowledged (its frontier,
// see Frontiers). Until all have responded, or it has given up waiting, it neither votes nor stands for election. From
// then on:
//
//   - A node whose log ends before its own frontier does not stand. It may have acknowledged more than that frontier
//     shows, so it withholds its vote until it has caught up with a leader, all voters have responded, or an operator
//     calls Force. Then it votes only for candidates that reach the frontier and every log that was reported to it.
//   - No node votes for a candidate whose log ends before the candidate's frontier. This
//     also stops a candidate of an older version.
//   - For a while after its start, a node votes for no candidate whose log is behind the log that another
//     voter reported, or that a candidate offered while this node was asking. The voter may have been the leader
//     at this node's last acknowledgement, and the candidate may have become a voter after the end of this node's log.
//   - If every voter reports that its log ends before a frontier, the entry at the frontier is lost, and the frontier
//     stops counting.
//   - A node that has started neither votes nor stands in any term up to the highest that it or another node
//     has reached, because it may have voted in those terms. It responds to a candidate of such a term with the
//     first later term, and the candidate continues from there.
//
// For a node that kept everything these rules are Raft's own, except that it skips an election that began before its start.
type Votes struct {
	self      string
	Frontiers *Frontiers
	Newest    func() raftstore.EntryID // newest entry of this node's log
	logger    hclog.Logger

	blocked chan struct{} // capacity 1: a frontier has blocked a candidate

	mu             sync.Mutex
	suspended      bool              // the other voters are being asked; guarded by mu
	uninformed     bool              // since the start, neither a leader nor all voters have said what this node had acknowledged; guarded by mu
	silent         []string          // the voters that have not responded; guarded by mu
	startTerm      uint64            // the term that this node started with; guarded by mu
	best           raftstore.EntryID // newest entry that a voter reported, or a candidate offered, while this node was asking; guarded by mu
	bestUntil      time.Time         // until then, candidates whose log ends before v.best are refused; guarded by mu
	maybeVotedTerm uint64            // the newest term in which this node may have cast a vote that it lost; guarded by mu
}

const (
	// AnswerTimeout bounds the time for which a node that starts waits for the
	// responses of the other voters. It covers the start of a whole cluster at once.
	AnswerTimeout = 3 * time.Second
	// repairTimeout replaces AnswerTimeout if a voter that is repairing its data has the newest log.
	repairTimeout = 30 * time.Second
	// bestHeartbeats is a number of heartbeat timeouts. For that long after it resumes voting, a node refuses
	// candidates whose log ends before Votes.best.
	bestHeartbeats = 10
)

// JustStarted is the reason that a starting node gives for not voting. The candidate recognises this text.
const JustStarted = "has just started and asks the others what it had acknowledged"

// refusal refuses a vote, or a candidacy, that could lose acknowledged entries.
type refusal struct{ why string }

func (e *refusal) Error() string { return e.why }

func Refuse(format string, args ...any) error {
	return &refusal{why: fmt.Sprintf(format, args...)}
}

// CheckVote returns nil if this node may vote for the candidate. The offer argument is the newest entry of the
// candidate's log.
func (v *Votes) CheckVote(candidate string, offer raftstore.EntryID) error {
	if v == nil {
		return nil
	}
	if m := v.Frontiers.Of(candidate); IsOlder(offer, m) {
		wait.Wake(v.blocked)
		return Refuse("%s has entries up to %d of term %d and had acknowledged %d of term %d: its data is from an earlier time",
			candidate, offer.Index, offer.Term, m.Index, m.Term)
	}
	m, behind := v.ownFrontier()
	if behind && IsOlder(offer, m) {
		// Raft would compare the candidate only with this node's shortened log, and grant the vote.
		wait.Wake(v.blocked)
		return Refuse("%s lacks entry %d of term %d, which %s had acknowledged", candidate, m.Index, m.Term, v.self)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	switch {
	case v.suspended:
		if IsOlder(v.best, offer) && candidate != v.self {
			v.best = offer
		}
		return Refuse("%s "+JustStarted, v.self)
	case behind && v.uninformed:
		// The known frontier is a lower bound. A silent voter may have committed later entries with this node's help.
		return Refuse("%s lacks entries that it had acknowledged, and withholds its vote until all voters respond", v.self)
	case IsOlder(offer, v.best) && time.Now().Before(v.bestUntil):
		return Refuse("%s lacks entry %d of term %d, which another voter has", candidate, v.best.Index, v.best.Term)
	}
	return nil
}

// CheckCandidacy returns nil if this node may become a candidate.
func (v *Votes) CheckCandidacy() error {
	if v == nil {
		return nil
	}
	if m, behind := v.ownFrontier(); behind {
		wait.Wake(v.blocked)
		return Refuse("%s had acknowledged entry %d of term %d and does not have it", v.self, m.Index, m.Term)
	}
	return v.CheckVote(v.self, v.Newest())
}

// IsFree reports whether this node certainly did not vote in term before it started.
func (v *Votes) IsFree(term uint64) bool { return v == nil || term >= v.FreeTerm() }

// FreeTerm returns the lowest term for which IsFree is true.
func (v *Votes) FreeTerm() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.maybeVotedTerm + 1
}

// ownFrontier returns this node's frontier, and whether its log ends before it.
func (v *Votes) ownFrontier() (m raftstore.EntryID, isBehind bool) {
	m = v.Frontiers.Of(v.self) // before the log is read: both rise while Raft runs
	return m, IsOlder(v.Newest(), m)
}

// New returns the voting rules for the node that owns the frontiers. The function argument returns the newest entry of
// that node's log.
func New(frontiers *Frontiers, last func() raftstore.EntryID, logger hclog.Logger) *Votes {
	return &Votes{self: frontiers.self, Frontiers: frontiers, Newest: last, logger: logger, blocked: make(chan struct{}, 1)}
}

// Answer returns the reply to asker in wire form: the frontiers of asker and of each voter, and the end of this
// node's own log.
func (v *Votes) Answer(asker string, voters []string) []byte {
	frontiers := map[string]raftstore.EntryID{replacedTermKey: {Term: v.Frontiers.lastReplacedTerm()}, asker: v.Frontiers.Of(asker)}
	for _, id := range voters {
		frontiers[id] = v.Frontiers.Of(id)
	}
	frontiers[v.self] = v.Newest()
	return encode(frontiers)
}

// Suspend stops voting until Run has asked the other nodes. term is the one that this node starts with.
func (v *Votes) Suspend(term uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.suspended = true
	v.uninformed = true
	v.startTerm = term
}

func (v *Votes) isUninformed() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.uninformed
}

func (v *Votes) setInformed() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.uninformed = false
}

func (v *Votes) isSuspended() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.suspended
}

// resume undoes Suspend. It takes the responses of the other nodes by id, and the highest term that the nodes under
// repair have reported.
func (v *Votes) resume(responses map[string]Answer, term uint64, heartbeat time.Duration) {
	best := newestLogEnd(raftstore.EntryID{}, responses)
	newest := max(term, v.Newest().Term) // the file with the term may be older than the log
	for id, a := range responses {
		newest = max(newest, a.Term, a.Frontiers[id].Term)
	}
	m, behind := v.ownFrontier()
	if behind {
		newest = max(newest, m.Term)
	}
	if replaced := v.Frontiers.lastReplacedTerm(); replaced > 0 {
		newest = max(newest, replaced-1) // Force may have skipped these terms before a restart
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.suspended = false
	v.bestUntil = time.Now().Add(bestHeartbeats * heartbeat)
	if IsOlder(v.best, best) {
		v.best = best
	}
	v.maybeVotedTerm = max(v.maybeVotedTerm, newest, v.startTerm) // restored data may have a term, but not yet the vote in it
}

// Answer is a voter's reply to a starting node.
type Answer struct {
	Term      uint64
	Frontiers map[string]raftstore.EntryID // see Votes.Answer; nil from an older version
}

// voters returns the ids that a response names.
func (a Answer) voters() (ids []string) {
	for id := range a.Frontiers {
		if id != replacedTermKey {
			ids = append(ids, id)
		}
	}
	return ids
}

// newestLogEnd returns the newest entry at which a responding node's log ends, or the given entry if that is newer.
func newestLogEnd(newest raftstore.EntryID, responses map[string]Answer) raftstore.EntryID {
	for id, a := range responses {
		if m := a.Frontiers[id]; IsOlder(newest, m) {
			newest = m
		}
	}
	return newest
}

// dropLostFrontiers drops the frontiers that lie beyond the log of every voter. Their entries are lost, so waiting for
// them is useless.
func (v *Votes) dropLostFrontiers(frontiers map[string]raftstore.EntryID, responses map[string]Answer) {
	best := newestLogEnd(v.Newest(), responses)
	lost := v.Frontiers.lower(frontiers, best)
	if lost == (raftstore.EntryID{}) {
		return
	}
	v.logger.Error("entries that were acknowledged are on the disk of no voter: the cluster has lost them and continues without them; "+
		"this can happen when every machine is restored from a backup", "node", v.self, "lost_up_to", lost.Index, "term", lost.Term, "goes_on_after", best.Index)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.maybeVotedTerm = max(v.maybeVotedTerm, lost.Term) // a new entry must not get the term and index of a lost one
}

// IsJustStarted reports whether err is the response of a peer that neither votes nor leads yet.
func IsJustStarted(err error) bool {
	return err != nil && strings.Contains(err.Error(), JustStarted)
}
