package authz

import (
	"fmt"
	"strings"
)

// Action is something that a policy can allow.
type Action uint8

// The actions, as a policy names them.
const (
	Produce     Action = iota // append records
	Consume                   // read records, and learn where the log begins and ends
	Admin                     // operate the cluster; on a topic: create, set and delete it
	Join                      // join the cluster as a node
	Impersonate               // make calls for others, as a proxy does for its clients
)

var actionNames = [...]string{Produce: "produce", Consume: "consume", Admin: "admin", Join: "join", Impersonate: "impersonate"}

func (a Action) String() string {
	if int(a) < len(actionNames) {
		return actionNames[a]
	}
	return fmt.Sprintf("action %d", uint8(a))
}

func isAction(s string) bool {
	for _, name := range actionNames {
		if s == name {
			return true
		}
	}
	return false
}

func actionList() string { return strings.Join(actionNames[:], ", ") }

// actionSet is a set of actions.
type actionSet uint8

func setOf(actions ...Action) (p actionSet) {
	for _, a := range actions {
		p |= 1 << a
	}
	return p
}

func (p actionSet) has(a Action) bool { return p&(1<<a) != 0 }
