package repair

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/consensus/election"
)

// This file draws conclusions from the responses of other voters. A peer cannot supply two things: the end of a
// log whose last entries are corrupt, and a lost vote. In both cases the responses can prove that nothing
// depends on the lost data.

// witness is a voter's response. The voter reported its PeerState before its entries, so its term was at least
// PeerState.Term when it reported the entries.
type witness struct {
	id string
	PeerState
	// lacks is true if, from the entry in question on, the voter has no entry that we may have stored.
	lacks bool
}

// isNeverCommitted reports whether our entries from some index on are uncommitted, and whether our past
// acknowledgements can never commit them. ownTerm is the highest term in which we may have acknowledged an entry, or 0
// if that term is lost.
//
// The leader of a term U ≤ ownTerm commits one of our entries when a majority of a configuration, including us, has
// acknowledged the entry in U. The other members of that majority keep the entry permanently. So a voter that lacks
// the entry either is not in that majority, or acknowledges the entry later, in a term no lower than the voter's
// current one. A voter whose term is > ownTerm therefore never acknowledges it, and a voter whose term is ≥ ownTerm
// can acknowledge it only to the leader of ownTerm. That leader reports that it has the entry even while it is still
// storing it (Replica.Entries). So if that leader lacks the entry, it will never have it, and counts no
// acknowledgement for it. If every other voter lacks the entry, the leader of ownTerm lacks it too.
//
// That leaves this node, and the voters that no response rules out, as possible holders of the entry. They must not be a
// majority of any configuration that we or a witness know. The corruption may hide one configuration change, so the same
// must hold with one voter more or fewer. It cannot hide two: a second change is appended only after the first is
// committed, and the voters that responded would then have the first.
func isNeverCommitted(self string, ownTerm uint64, configs [][]string, witnesses []witness) bool {
	configs = slices.Clone(configs)
	var lacking, inLaterTerm []string
	leaderLacks := false
	for _, w := range witnesses {
		configs = append(configs, w.Voters)
		// A voter whose Raft does not run may have lost the end of its log too.
		if !w.Running || !w.lacks {
			continue
		}
		if ownTerm != 0 && w.Term >= ownTerm {
			leaderLacks = leaderLacks || w.Leads && w.Term == ownTerm
			if w.Term > ownTerm {
				inLaterTerm = append(inLaterTerm, w.id)
			}
		}
		lacking = append(lacking, w.id)
	}
	checkedConfigs := 0
	for _, voters := range configs {
		if len(voters) == 0 {
			continue
		}
		checkedConfigs++
		if holders(self, voters, lacking) == 1 && isMinority(1, len(voters)) {
			continue // no other node has it
		}
		ruledOut := inLaterTerm
		if leaderLacks && ownTerm != 0 {
			ruledOut = lackingFromTerm(witnesses, ownTerm)
		}
		if !isMinority(holders(self, voters, ruledOut), len(voters)) {
			return false
		}
	}
	// Without any configuration the loop has proved nothing.
	return checkedConfigs > 0
}

// lackingFromTerm returns the running voters that lack the entry and whose term is at least minTerm.
func lackingFromTerm(witnesses []witness, minTerm uint64) (ids []string) {
	for _, w := range witnesses {
		if w.Running && w.lacks && w.Term >= minTerm {
			ids = append(ids, w.id)
		}
	}
	return ids
}

// holders counts the voters that may hold an entry: every voter that is not listed as lacking it.
// This node counts, whether it is in the configuration or not.
func holders(self string, voters, lacking []string) int {
	n := 1
	for _, v := range voters {
		if v != self && !slices.Contains(lacking, v) {
			n++
		}
	}
	return n
}

// isMinority reports whether the holders of an entry are fewer than a majority in each of three configurations: n
// voters, n+1 voters with the new voter as another holder, and n-1 voters.
func isMinority(holders, n int) bool {
	return holders < election.Quorum(n) && holders+1 < election.Quorum(n+1) && (n < 2 || holders < election.Quorum(n-1))
}

// termMargin is how much safeTerm raises the term if some voters did not respond.
const termMargin = 1 << 20

// safeTerm returns a term for a node that has lost its term and vote. The node has certainly not voted in that term,
// nor promised anything in a later one. seenTerm is a term that the node is known to have reached. ok is false if too
// few voters have responded.
//
// A candidate stores its term X before it asks for votes. If every other voter has responded, X is at most the
// highest reported term, so the next term is free. Our own candidacy ended with the process: no node counts
// the votes that we received or the requests that are still in flight. The same holds for the entries that we
// acknowledged, because their leader has reported its term too.
//
// If some voters did not respond, one of them may be the candidate, in a term X that no other node knows. The candidate
// needs pre-votes from a majority for each term that it tries. The silent voters and this node are not a majority, so
// it needs a pre-vote from a voter that responded. For X to stay unknown, that voter must then have missed the vote
// request, which follows on the same connection. Even so, the term rises only by one per election timeout. It would
// take days to rise unnoticed by termMargin, so safeTerm adds that margin.
func safeTerm(self string, seenTerm uint64, configs [][]string, witnesses []witness) (term uint64, ok bool) {
	configs = slices.Clone(configs)
	var responded []string
	term = seenTerm
	for _, w := range witnesses {
		configs = append(configs, w.Voters)
		if w.Term > 0 {
			responded = append(responded, w.id)
			term = max(term, w.Term)
		}
	}
	allResponded := true
	checkedConfigs := 0
	for _, voters := range configs {
		if len(voters) == 0 {
			continue
		}
		checkedConfigs++
		silent := holders(self, voters, responded)
		if silent >= election.Quorum(len(voters)) {
			// This node and the silent voters could have held any number of elections that no witness knows of.
			return 0, false
		}
		allResponded = allResponded && silent == 1
	}
	if !allResponded {
		term += termMargin
	}
	return term + 1, checkedConfigs > 0
}
