package replica

import (
	"context"
	"maps"

	"github.com/logd-io/logd/internal/base/atrest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
)

// ObserveRest watches this node for a few seconds at most, and reports whether packing and retention were at rest. It
// is for this project's tests, which use it through package resttest.
func (r *Replica) ObserveRest(ctx context.Context) atrest.Observation {
	e := r.engine.Load()
	if e == nil {
		return atrest.Observation{Busy: ErrNotRunning.Error()}
	}
	o := atrest.Observation{From: e.fsm.applied.Load()}
	before := e.restingState()
	loops := e.packer.Loops()
	maps.Copy(loops, e.retention.Loops())
	if before.view.LogFloor() > 0 { // until then the log keeps its start, and the packer does not wake the maintainer
		loops["shortening the log"] = &e.maintainer.Rounds
	}
	o.Busy = loops.Await(ctx)
	o.To = e.fsm.applied.Load()
	o.IsLeader = before.isLeader
	if o.Busy == "" && e.restingState() != before {
		o.Busy = "its data or its role has just changed"
	}
	return o
}

// restingState is what the loops of packing and retention change, and what gives them new work. The applied index would
// not do, since leases and the clock's ticks move it in a cluster at rest.
type restingState struct {
	term       uint64
	isLeader   bool
	view       *catalog.View
	rules      uint64
	usage      *pack.Usage
	packBytes  int64
	firstIndex uint64
}

func (e *engine) restingState() restingState {
	s := restingState{
		view: e.topics.View(), rules: e.topics.RulesVersion(), usage: e.packer.Usage().Usage,
		packBytes: e.topics.Packs.Size(), firstIndex: e.store.Log().First(),
	}
	s.term, s.isLeader = e.Term()
	return s
}
