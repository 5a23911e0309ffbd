package repair

import (
	"context"
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// maxPeers bounds how many nodes are asked.
const maxPeers = 64

// Source asks other nodes of the cluster for the data that this node lost. The Repairer trusts the responses,
// so the implementation must check that they come from the intended node of this cluster. It must also bound
// the duration of each call.
type Source interface {
	// Known returns the nodes with a known address, besides those of the configuration.
	Known() []string
	// PeerState returns the Raft state that a node reports.
	PeerState(ctx context.Context, id string) (PeerState, error)
	// Entries fetches the entries in [first, last] that a node has. It passes them to the callback in order, a few at
	// a time. If the node has none, it calls the callback once without entries. It returns the callback's error.
	Entries(ctx context.Context, id string, first, last uint64, take func(Extract) error) error
	// Checkpoint passes a node's newest checkpoint at or below max to the callback, and returns the callback's error.
	// Index is 0 if there is none. The state is readable only during the callback.
	Checkpoint(ctx context.Context, id string, max uint64, take func(Checkpoint) error) error
}

// PeerState is the Raft state that another node reports about itself.
type PeerState struct {
	Term    uint64 // as stored; 0 if the node does not know it
	Running bool   // its Raft runs, so its log is intact after its newest checkpoint
	Leads   bool
	Voters  []string // the voters of its configuration; nil while its Raft does not run
	// Frontiers records up to which entry each node had acknowledged the log, as package election encodes it.
	Frontiers []byte
	// Newest is the last entry of its log. The term is 0 if that entry is corrupt.
	Newest raftstore.EntryID
}

// configuration returns the newest Raft configuration in the store, an empty one if there is none.
func (r *Repairer) configuration() raft.Configuration {
	log := r.Store.Log()
	var config raft.Configuration
	from := log.Start().Index
	if c, ok, _ := r.Store.Checkpoint(log.Last()); ok {
		config, from = c.Config, c.Index
	}
	for i := from + 1; i <= log.Last(); i++ {
		e, err := log.Entry(i)
		if err != nil || raft.LogType(e.Type) != raft.LogConfiguration {
			continue // a corrupt entry may have been a configuration, too
		}
		if c, err := raftstore.DecodeConfiguration(e.Data); err == nil {
			config = c
		}
	}
	return config
}

// votersOf returns the ids of a configuration that have a vote.
func votersOf(c raft.Configuration) (ids []string) {
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, string(s.ID))
		}
	}
	return ids
}

// peersOf returns the nodes to ask: the servers of the configuration, then all others with a known
// address, without this node.
func (r *Repairer) peersOf(c raft.Configuration) []string {
	var ids []string
	add := func(id string) {
		if id != r.ID && !slices.Contains(ids, id) && len(ids) < maxPeers {
			ids = append(ids, id)
		}
	}
	for _, s := range c.Servers {
		add(string(s.ID))
	}
	for _, id := range r.Source.Known() {
		add(id)
	}
	return ids
}

// Extract is a run of a node's entries, for a peer that repairs its own.
type Extract struct {
	// Entries are consecutive. The slice is empty if the node can read none of the requested entries.
	Entries []commitlog.Entry
	// Commit is an index up to which the node's entries are committed. Entries at or below it never change.
	Commit uint64
	// First and Last are the range of the node's log; Last is First-1 when it is
	// empty. A leader's log includes the entries that it is storing.
	First, Last uint64
}

// Checkpoint is the state at one entry, with the metadata needed to store it.
type Checkpoint struct {
	Index, Term uint64
	Next        record.Position // the position after its last record
	Bytes       uint64          // the payload bytes up to Next
	Config      []byte          // as hashicorp/raft encodes it
	ConfigIndex uint64
	State       io.ReadCloser // may be nil if Index is 0
}
