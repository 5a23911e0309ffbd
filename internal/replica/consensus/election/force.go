package election

import (
	"context"
	"fmt"
	"strings"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/machine"
)

// Withheld returns why this node, which has no leader, withholds its vote. It returns "" unless the node knows that it
// lacks entries that it had acknowledged.
func (v *Votes) Withheld() string {
	if _, behind := v.ownFrontier(); !behind || v.Newest() == (raftstore.EntryID{}) { // an unreadable entry is repaired
		return ""
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return withheldReason(v.silent)
}

func withheldReason(silent []string) string {
	const lacks = "lacks entries that it had acknowledged, and "
	if len(silent) == 0 {
		return lacks + "waits for a leader that has them"
	}
	return lacks + "withholds its vote until these voters respond: " + strings.Join(silent, ", ") +
		". Start them. If they are lost permanently, see 'logd operator raft force-vote -h'"
}

// termMargin is how many terms Force skips. This node may have elected a leader in a term that only the silent voters
// know, and that term must not get a second leader. Terms would take days of constant elections to rise this far.
const termMargin = 1 << 20

// Forced is the result of Force.
type Forced struct {
	Silent    []string // the voters that did not respond
	LastIndex uint64   // the last entry of the newest log among the other nodes and this one
}

// ForceError says why Force has changed nothing.
type ForceError struct{ Why string }

func (e *ForceError) Error() string { return "this node's vote was not forced: " + e.Why }

// Force makes a node that withholds its vote accept the newest log among the nodes that respond now. Entries that only
// the silent voters have are lost. If there may be any, it skips so many terms that the state machine makes the topics jump.
// It blocks for a few seconds.
func (v *Votes) Force(ctx context.Context, c Cluster, mayLose bool) (Forced, error) {
	q := &inquiry{v, c}
	responses := q.askAll(ctx)
	voters := q.newestVoters(responses)
	silent := q.noteSilent(responses)
	up := len(voters) - len(q.withoutResponse(voters, responses))
	switch {
	case ctx.Err() != nil: // a short poll would take slow voters for silent ones
		return Forced{}, ctx.Err()
	case c.IsStopping():
		return Forced{}, &ForceError{"its Raft is stopping or restarting; retry"}
	case !c.IsLeaderless():
		return Forced{}, &ForceError{"it has a leader"}
	case v.Withheld() == "":
		return Forced{}, &ForceError{"it does not withhold its vote; the /readyz of a node that does says so"}
	case len(silent) == 0:
		return Forced{}, &ForceError{"all voters respond, so they elect a leader without a forced vote"}
	case up <= len(voters)/2:
		// The node would give up its entries, and the cluster would still get no leader.
		return Forced{}, &ForceError{fmt.Sprintf("only %d of %d voters respond, and an election needs %d; start more of %s, or see 'logd recover -h'",
			up, len(voters), len(voters)/2+1, strings.Join(silent, ", "))}
	}
	v.resume(responses, 0, c.Heartbeat)
	// A silent voter may have won a term with this node's lost vote. That term must not get a second leader.
	v.mu.Lock()
	v.maybeVotedTerm += termMargin
	if mayLose {
		v.maybeVotedTerm += machine.ForcedTerms
	}
	v.mu.Unlock()
	best := newestLogEnd(v.Newest(), responses)
	v.Frontiers.Raise(v.self, best)
	if IsOlder(best, v.Frontiers.Of(v.self)) {
		// The next leader replaces these entries. Saying so also lowers this node's frontier at its peers.
		v.Frontiers.replace(v.FreeTerm(), best)
		v.Frontiers.store()
	}
	v.setInformed()
	v.logger.Warn("an operator has forced this node to vote; entries that only the unresponsive voters have are lost",
		"node", v.self, "silent", silent, "goes_on_after", best.Index)
	return Forced{Silent: silent, LastIndex: best.Index}, nil
}
