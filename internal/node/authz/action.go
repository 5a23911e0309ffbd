package authz

import (
	"fmt"
	"slices"
	"strings"
)

// Action is something that a policy can allow.
type Action uint8

// The actions, as a policy names them.
const (
	Produce     Action = iota // append records; includes Transaction
	Consume                   // includes Group and the actions from Read to ManageConsumers, which are called its parts
	Admin                     // operate the cluster; on a topic: create, set and delete it
	Join                      // join the cluster as a node
	Impersonate               // make calls for others, as a proxy does for its clients

	Read            // read records
	Commit          // create a cursor, hold it and move it forward
	Receive         // create a queue, lease its records and inspect its jobs
	Ack             // finish, retry, release or give up the records of a queue, and extend their leases
	ManageConsumers // rewind and delete cursors; set, purge, rewind and delete queues; cancel and redrive jobs

	ImpersonateAs // Impersonate, for only the principals that the rule names
	Manage        // through a proxy: create, configure and delete topics, and back them up

	Group // a part of Consume: use the Kafka group of that name, and see claims.go. It is no permission on a topic

	Transaction // a part of Produce: use the Kafka transactional id of that name. It is no permission on a topic either
)

// consumeParts are the actions on a topic that come with Consume.
var consumeParts = []Action{Read, Commit, Receive, Ack, ManageConsumers}

// parent returns Consume or Produce for their parts. It returns any other action unchanged.
func (a Action) parent() Action {
	if Read <= a && a <= ManageConsumers || a == Group {
		return Consume
	}
	if a == Transaction {
		return Produce
	}
	return a
}

var actionNames = [...]string{
	Produce: "produce", Consume: "consume", Admin: "admin", Join: "join", Impersonate: "impersonate",
	Read: "consume.read", Commit: "consume.commit", Receive: "consume.receive", Ack: "consume.ack", ManageConsumers: "consume.manage",
	ImpersonateAs: "impersonate.as", Manage: "manage", Group: "consume.group", Transaction: "produce.transaction",
}

func (a Action) String() string {
	if int(a) < len(actionNames) {
		return actionNames[a]
	}
	return fmt.Sprintf("action %d", uint8(a))
}

func isAction(s string) bool { return slices.Contains(actionNames[:], s) }

func actionList() string { return strings.Join(actionNames[:], ", ") }

// actionSet is a set of actions.
type actionSet uint16

func setOf(actions ...Action) (p actionSet) {
	for _, a := range actions {
		p |= 1 << a
	}
	return p
}

func (p actionSet) has(a Action) bool { return p&(1<<a) != 0 }
