package replica

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/planted"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/raftstore"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// probe lets tests look into a replica, and plant bugs to check that they are caught. In production the
// pointer is nil.
type probe struct {
	bugs bugs

	// stores and snapshots wrap Raft's stores at each start of Raft.
	stores    func(*raftstore.Store) (raft.LogStore, raft.StableStore)
	snapshots func(*raftstore.Snapshots) raft.SnapshotStore
	// started is called right after Raft has started, before it can have acted.
	started func(*raft.Raft)
	// state is called with each state that Raft enters, on Raft's main goroutine.
	state func(state raft.RaftState, term uint64)
	// onMachine is called with each new or restored state machine, before it applies its first entry.
	onMachine func(m *machine.Machine, next record.Position)
	// applied is called after the state machine has applied an entry, before the entry's records can be read.
	applied func(l *raft.Log, m *machine.Machine, outcomes []machine.Outcome, published []commitlog.Applied)

	// ready is called when the node becomes ready, with the position below which its records are readable.
	ready func(next record.Position)

	commitTimeout time.Duration // Raft's; 0: as in production
}

// bugs selects the bugs that a test plants.
type bugs struct {
	machine     planted.Machine
	batcher     planted.Batcher
	noProducers bool // the producer table is not in the checkpoint
	noRewind    bool // the offset index is left as it is when a checkpoint is restored
	readyEarly  bool // a follower is ready without having asked its leader
	keepTail    bool // a checkpoint that conflicts with the log is treated as if the log had its entry
}

// planted returns the bugs of a probe that may be nil.
func (p *probe) planted() bugs {
	if p == nil {
		return bugs{}
	}
	return p.bugs
}
