package replica

import (
	"github.com/logd-io/logd/internal/replica/leader/coordinator"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/pkg/apierr"
)

// Groups returns the coordinator, which serves the members of Kafka's groups while this node leads. It stays the same
// until Close.
func (r *Replica) Groups() *coordinator.Coordinator { return r.groups }

// coordinatorNode adapts an engine to coordinator.Node.
type coordinatorNode struct{ *engine }

func (n coordinatorNode) Leading() (uint64, <-chan struct{}) {
	changed := n.viewChanges()
	if v := n.lastView(); v.IsLeader && !v.Draining {
		return v.Term, changed
	}
	return 0, changed
}

func (n coordinatorNode) Change(term uint64, c entry.GroupChange) (machine.Verdict, error) {
	if current, isLeader := n.Term(); !isLeader || current != term {
		return 0, apierr.Draining{}
	}
	return n.changeGroup(n.trans.Context(), c)
}
