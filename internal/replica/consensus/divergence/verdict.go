package divergence

import "github.com/logd-io/logd/internal/replica/consensus/election"

// response is a voter's report of its state at an entry. If the voter does not remember that state, it will not
// remember it later either.
type response struct {
	known  bool
	digest uint64
}

// ruling is the conclusion from the voters' responses so far.
type ruling int

const (
	rulingWait       ruling = iota // the missing responses may decide it
	rulingInMajority               // a majority of voters agrees with this node
	rulingDiverged                 // a majority of voters agrees on a different state
	rulingNoMajority               // no state can have a majority of voters
	rulingUndecided                // all voters responded, but too few remember their state at the entry
)

// rule derives a ruling from the responses and this node's own digest, which counts only if self is a voter.
// majority is the digest of the majority, and votes is the number of voters that have it.
func rule(self string, own uint64, voters []string, responses map[string]response) (r ruling, majority uint64, votes int) {
	need := election.Quorum(len(voters))
	counts := make(map[uint64]int)
	silent, forgotten := 0, 0 // voters that have not responded; voters that do not remember their state
	for _, id := range voters {
		a, responded := responses[id]
		switch {
		case id == self:
			counts[own]++
		case !responded:
			silent++
		case !a.known:
			forgotten++
		default:
			counts[a.digest]++
		}
	}
	maxVotes := 0
	for digest, n := range counts {
		if n > maxVotes {
			majority, maxVotes = digest, n
		}
	}
	switch {
	case maxVotes >= need && majority == own:
		return rulingInMajority, majority, maxVotes
	case maxVotes >= need:
		return rulingDiverged, majority, maxVotes
	case maxVotes+silent+forgotten < need:
		// Silent voters count as possible supporters, or an outage could stop the nodes with the correct state.
		return rulingNoMajority, 0, 0
	case silent > 0:
		return rulingWait, 0, 0
	}
	return rulingUndecided, 0, 0
}
