package control

// leadership tracks the leader from the nodes' reports, which may arrive in any order.
//
// A leader that has given up a term cannot lead that term again. So its own report that it does not lead
// overrides other nodes' reports that it does. The node can withdraw that report, since it may have sent it
// before it won the election.
type leadership struct {
	term         uint64 // the highest reported; never falls
	leader       string // the leader of term; empty: no node has named one
	selfReported bool   // the leader named itself, so no other node replaces it in this term
	resigned     bool   // the leader itself reported that it does not lead in this term
}

// observe records one node's report of the leader ("" for none) of a term. It returns true if two nodes are named for
// one term, which Raft rules out. A node that names itself then wins over one that only other nodes have named.
func (l *leadership) observe(from string, term uint64, leader string) (contradiction bool) {
	switch {
	case term < l.term:
		// A late or partitioned node would bring a deposed leader back (X2).
	case term > l.term:
		*l = leadership{term: term, leader: leader, selfReported: leader != "" && from == leader}
	case leader == "":
		// A follower that knows no leader may only be cut off, and must not stop the produces.
		if from == l.leader && from != "" {
			l.resigned = true
		}
	case l.leader == "":
		l.leader = leader
		l.selfReported = from == leader
	case leader != l.leader:
		if from == leader && !l.selfReported {
			l.leader = leader
			l.selfReported = true
			l.resigned = false
		}
		return true
	case from == leader:
		l.selfReported = true
		l.resigned = false
	}
	return false
}

// current returns the node to send produces to, or "" if they must be held.
func (l *leadership) current() string {
	if l.resigned {
		return ""
	}
	return l.leader
}
