package replica

import (
	"slices"

	"github.com/hashicorp/raft"
)

// pushedLog is the log store that Raft gets. It makes the transport send entries while a leader stores
// them.
type pushedLog struct {
	raft.LogStore
	e *engine
}

// StoreLogs stores entries. If this node leads and they are all commands, the transport sends them to the
// followers meanwhile. The library sends configurations and no-ops only after they are stored, because a
// configuration counts from the moment it is stored (I24), and a no-op announces a term to followers.
//
// On Raft's main goroutine State is exact: an AppendEntries that brings entries has made this
// node a follower before it stores them.
func (s pushedLog) StoreLogs(logs []*raft.Log) error {
	isNoCommand := func(l *raft.Log) bool { return l.Type != raft.LogCommand }
	if len(logs) == 0 || !s.e.isRaftLeader() || slices.ContainsFunc(logs, isNoCommand) {
		return s.LogStore.StoreLogs(logs)
	}
	return s.e.trans.Store(logs, s.LogStore.StoreLogs)
}

// GetLog reads an entry. Raft needs the data of an applied one only to send it, so the transport reads a large one itself.
func (s pushedLog) GetLog(index uint64, out *raft.Log) error {
	if index > s.e.fsm.applied.Load() {
		return s.LogStore.GetLog(index, out)
	}
	return s.e.store.GetOutline(index, out)
}
