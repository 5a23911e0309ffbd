package followers

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/consensus/election"
)

// Successor returns a voter to transfer leadership to. The voter must have responded after the given time, and have the
// log up to the given entry index. If target is not "", only that voter is considered. Otherwise Successor prefers a
// voter above its disk reserve. The error says why no voter qualifies.
func (t *Table) Successor(voters []string, target string, last uint64, since time.Time) (successor string, err error) {
	err = errors.New("no other voter responds")
	if target != "" {
		err = fmt.Errorf("%s does not respond", target)
	}
	low := false // the successor is below its reserve
	for _, id := range voters {
		if id == t.leader || target != "" && id != target {
			continue
		}
		switch r := t.reportOf(id); {
		case !r.respondedAt.After(since):
			// The voter may be down, and Raft takes no entries until a transfer to it has timed out (I25).
		case r.log.end() < last:
			if successor == "" {
				err = fmt.Errorf("%s is behind by %d entries", id, last-r.log.end())
			}
		case successor == "" || low && !r.low:
			successor = id
			low = r.low
			err = nil
		}
	}
	return successor, err
}

// BetterConnected returns the voters that are better connected than the leader (successors), and the voters that
// cannot connect to the leader (complaints). A voter below its disk reserve is not a successor.
func (t *Table) BetterConnected(voters []string) (successors, complaints []string) {
	unreached := map[string][]string{t.leader: nil}
	for _, id := range voters {
		if r := t.reportOf(id); id != t.leader && t.isCurrent(r) {
			unreached[id] = r.unreached
			if slices.Contains(r.unreached, t.leader) {
				complaints = append(complaints, id)
			}
		}
	}
	if len(complaints) == 0 {
		return nil, nil
	}
	successors = betterConnected(t.leader, len(voters), unreached)
	return slices.DeleteFunc(successors, func(id string) bool { return t.reportOf(id).low }), complaints
}

// betterConnected returns, sorted, the voters that can connect to a majority and that a majority can connect to. It
// returns none while a majority can connect to the leader. unreached maps each voter that responds to the
// voters that it cannot connect to.
func betterConnected(leader string, voters int, unreached map[string][]string) (successors []string) {
	countConnections := func(id string) (by, to int) {
		for other, unreachable := range unreached {
			if !slices.Contains(unreachable, id) {
				by++
			}
			if !slices.Contains(unreached[id], other) {
				to++
			}
		}
		return by, to
	}
	if by, _ := countConnections(leader); by >= election.Quorum(voters) {
		// Otherwise one follower with a bad link could move the leadership again and again.
		return nil
	}
	for id := range unreached {
		if by, to := countConnections(id); id != leader && by >= election.Quorum(voters) && to >= election.Quorum(voters) {
			successors = append(successors, id)
		}
	}
	slices.Sort(successors)
	return successors
}
