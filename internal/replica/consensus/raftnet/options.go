package raftnet

import (
	"cmp"
	"context"
	"io"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/election"
)

// Options is what a transport needs from the node. A function may be nil only where its comment says so.
type Options struct {
	// ServePacks handles a connection from DialPacks. ctx ends when the transport closes.
	ServePacks func(ctx context.Context, conn net.Conn, peer string) error

	ID      string
	Cluster string
	// Dial opens an authenticated connection to the node with that id.
	Dial   func(ctx context.Context, id string) (net.Conn, error)
	Logger hclog.Logger
	// Start returns the entry just below the first one of this node's log.
	Start func() (index, term uint64)
	// GetLog reads the whole entry for an outline (raftstore.Store.GetOutline). It may be nil if Raft gets none.
	GetLog func(index uint64, out *raft.Log) error
	// Restored is called when Raft has restored its state, before it does anything else.
	Restored func()
	// OnAppend is called for every AppendEntries that is not a heartbeat, with the leader's term and its
	// commit index before any clamp. If it returns a function, that is called once Raft has responded.
	// May be nil.
	OnAppend func(term, commit uint64) func()
	// HasToReplicate reports whether this node, in that term, still has to replicate to that peer.
	HasToReplicate func(id string, term uint64) bool
	// Install decides about a checkpoint that a leader sends. It responds to the RPC, or sends no
	// response when Raft is about to be stopped. It need not read the state. If it needs the state and
	// req.Size is 0, it responds with ErrStateNeeded.
	Install func(rpc raft.RPC, req *raft.InstallSnapshotRequest, state io.Reader)
	// Answers records which peers confirm this node as their leader.
	Answers *Answers

	// Admit returns an error if this node has no free space for the entries. If it is nil, all entries are accepted.
	Admit func([]*raft.Log) error
	// IsDiskLow reports whether this node's disk is below the reserve, and DiskFullCount counts the writes that the store
	// refused for a full disk. Set both or neither.
	IsDiskLow     func() bool
	DiskFullCount func() uint64
	// Answered is called with a peer's response to an AppendEntries. A failure in a stream is left out, since an
	// ordinary request follows it. May be nil.
	Answered func(id string, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse, err error)
	// Remarks returns this node's encoded remarks for its leader. May be nil.
	Remarks func() []byte
	// IsCandidacyDelayed reports whether this node should not try to lead now; nil: never.
	IsCandidacyDelayed func() bool

	// Votes decides which candidates this node may elect; nil: all. Term returns Raft's term. IsLeaderless
	// reports whether Raft knows no leader. VoterIDs returns the voters of the newest configuration, or
	// none before Raft runs.
	Votes        *election.Votes
	Term         func() uint64
	IsLeaderless func() bool
	VoterIDs     func() []string

	// Commit returns Raft's commit index. If it is set, a leader sends entries while it stores them, and
	// announces a commit when it happens (see pusher). If it is nil, only the library sends.
	Commit func() uint64
	// AnswerTTL is how long a response to pushed entries counts as a sign of life.
	AnswerTTL time.Duration

	// MaxBytes is the size at which an outgoing AppendEntries is cut; 0: 4 MiB.
	MaxBytes int
	// OnSend observes each outgoing AppendEntries before it is cut. May be nil.
	OnSend func(*raft.AppendEntriesRequest)
}

// maxBytes returns the size at which an outgoing AppendEntries is cut.
func (t *Transport) maxBytes() int { return cmp.Or(t.opt.MaxBytes, maxAppendBytes) }
