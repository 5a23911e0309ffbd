package replica

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/raftstore"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/machine"
	"github.com/logd-io/logd/pkg/replica/raftnet"
)

// probe lets tests observe a replica, and wrap its stores. In production the pointer is nil.
type probe struct {
	// transport adjusts the transport's options at each start of Raft.
	transport func(*raftnet.Options)
	// stores wraps Raft's stores at each start of Raft.
	stores func(*raftstore.Store) (raft.LogStore, raft.StableStore)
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
