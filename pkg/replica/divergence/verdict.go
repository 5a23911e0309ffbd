package divergence

import "github.com/logd-io/logd/pkg/replica/election"

// answer is a voter's report of its state at an entry. If the voter does not remember that state, it will not
// remember it later either.
type answer struct {
	known  bool
	digest uint64
}

// ruling is the conclusion from the voters' answers so far.
type ruling int

const (
	rulingWait       ruling = iota // the missing answers may decide it
	rulingInMajority               // a majority of voters agrees with this node
	rulingDiverged                 // a majority of voters agrees on a different state
	rulingNoMajority               // no state can have a majority of voters
	rulingUndecided                // all voters answered, but too few remember their state at the entry
)

// rule derives a ruling from the answers and this node's own digest, which counts only if self is a voter.
// majority is the digest of the majority, and votes is the number of voters that have it.
func rule(self string, own uint64, voters []string, answers map[string]answer) (r ruling, majority uint64, votes int) {
	need := election.Quorum(len(voters))
	counts := make(map[uint64]int)
	unanswered, forgotten := 0, 0 // voters that have not answered; voters that do not remember their state
	for _, id := range voters {
		a, answered := answers[id]
		switch {
		case id == self:
			counts[own]++
		case !answered:
			unanswered++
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
	case maxVotes+unanswered+forgotten < need:
		return rulingNoMajority, 0, 0
	case unanswered > 0:
		return rulingWait, 0, 0
	}
	return rulingUndecided, 0, 0
}
