package balance

import (
	"fmt"
	"strings"
)

// Candidate is an upstream as a policy sees it.
type Candidate interface {
	ID() string
	// InFlight returns the number of calls that the caller has open to it. A stream counts as one call while
	// it is open.
	InFlight() int64
}

// Picker chooses among the candidates it was built from. It is safe for
// concurrent use, never blocks and does not allocate.
type Picker interface {
	// Pick returns the index of the chosen candidate. ok is false if none is left. A policy may send equal
	// keys to the same candidate, or ignore key. "" means no key. skip, if not nil, reports which ids to
	// exclude. Pick may call it more than once for an id, and it must return the same result each time.
	Pick(key string, skip func(id string) bool) (i int, ok bool)
}

// Policy builds Pickers. It is safe for concurrent use. It owns any state that carries over from one Picker
// to the next, such as the turn in a round.
type Policy interface {
	Name() string
	// Build keeps c, which must not be changed afterwards.
	Build(c []Candidate) Picker
}

// The names ByName knows.
const (
	NameConsistentHash = "consistent_hash"
	NameLeader         = "leader"
	NameLeastRequest   = "least_request"
	NameRoundRobin     = "round_robin"
)

// Names lists the policies, sorted.
func Names() []string {
	return []string{NameConsistentHash, NameLeader, NameLeastRequest, NameRoundRobin}
}

// UnknownPolicyError reports a policy name that ByName does not know.
type UnknownPolicyError struct{ Name string }

func (e *UnknownPolicyError) Error() string {
	return fmt.Sprintf("unknown balancing policy %q (known: %s)", e.Name, strings.Join(Names(), ", "))
}

// ByName returns a new policy that shares no state with any other. The error is an *UnknownPolicyError.
func ByName(name string) (Policy, error) {
	switch name {
	case NameConsistentHash:
		return NewConsistentHash(), nil
	case NameLeader:
		return Leader{}, nil
	case NameLeastRequest:
		return NewLeastRequest(), nil
	case NameRoundRobin:
		return NewRoundRobin(), nil
	}
	return nil, &UnknownPolicyError{Name: name}
}

// countEligible counts the candidates that the function skip does not exclude.
func countEligible(cs []Candidate, skip func(id string) bool) (n int) {
	for _, c := range cs {
		if !skip(c.ID()) {
			n++
		}
	}
	return n
}

// nthEligible returns the index of the n-th candidate, counted from 0, that the function skip does not exclude.
func nthEligible(cs []Candidate, skip func(id string) bool, n int) (i int, ok bool) {
	for i, c := range cs {
		if skip(c.ID()) {
			continue
		}
		if n == 0 {
			return i, true
		}
		n--
	}
	return 0, false
}
