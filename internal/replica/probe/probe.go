// Package probe lets tests observe a replica, wrap its stores, and shrink its limits. Production code sets no probe.
package probe

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftnet"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// Probe has the hooks that a replica calls. Each may be nil.
type Probe struct {
	// Transport adjusts the transport's options at each start of Raft.
	Transport func(*raftnet.Options)
	// Stores wraps Raft's stores at each start of Raft.
	Stores func(*raftstore.Store) (raft.LogStore, raft.StableStore)
	// Started is called right after Raft has started, before it can have acted.
	Started func(*Engine)
	// State is called with each state that Raft enters, on Raft's main goroutine.
	State func(state raft.RaftState, term uint64)
	// OnMachine is called with each new or restored state machine, before it applies its first entry.
	OnMachine func(m *machine.Machine, next record.Position)
	// BeforeReplay is called with each state machine in which a repair computes a checkpoint.
	BeforeReplay func(*machine.Machine)
	// Applied is called after the state machine has applied an entry, before the entry's records can be read.
	Applied func(l *raft.Log, m *machine.Machine, outcomes []machine.Outcome, published []commitlog.Applied)

	// Ready is called when the node becomes ready, with the position below which its records are readable.
	Ready func(next record.Position)

	// AwaitCPU is called when a timer has woken the node to sample its speed. In virtual time timers are never late, so
	// a test blocks here for as long as its model of the machine has no CPU for the node.
	AwaitCPU func()

	CommitTimeout time.Duration // Raft's; 0: as in production
}

// Engine is one run of Raft. A replica starts another when it installs a checkpoint.
type Engine struct {
	Raft *raft.Raft
	// IsCurrent reports whether the engine has finished starting, and has not begun to stop.
	IsCurrent func() bool
	// Applied returns the index of the newest entry whose effects readers can see.
	Applied func() uint64
	// IsApplying reports whether the state machine may be within a batch of entries.
	IsApplying func() bool
}
