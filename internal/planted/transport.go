package planted

// Transport lists the bugs for pkg/replica/raftnet, and its other test switches. The labels name invariants of
// pkg/replica.
type Transport struct {
	// NoClamp: a follower commits entries that the RPC did not verify (I6).
	NoClamp bool
	// NoRaise: an AppendEntries that begins below the log's start reaches Raft unchanged (I8).
	NoRaise bool
	// NoShorten: outgoing AppendEntries are not cut by bytes (I9).
	NoShorten bool
	// Pipeline: Raft makes several calls of AppendEntries to a peer at a time (I9).
	Pipeline bool
	// NoInstall: Raft installs checkpoints itself, while it runs (I7).
	NoInstall bool
	// FastHeartbeats: heartbeats bypass Raft's main loop (I5).
	FastHeartbeats bool
	// NoPersist: replication does not wait for a peer that cannot be reached (I15).
	NoPersist bool
	// NoRefused: if a peer refuses a request because it contains records, the leader does not send the entries that
	// precede those records either.
	NoRefused bool
	// NoPreface: a node accepts a connection whatever its preface says (I11).
	NoPreface bool
	// OlderAnswers: a read counts answers to requests that started before it (I16).
	OlderAnswers bool
	// CountRefusals: a leader counts a follower as having stored pushed entries that the follower did not accept (I28).
	CountRefusals bool
	// MaxBytes is where an outgoing AppendEntries is cut; 0: as in production.
	MaxBytes int
	// OnSend, if set, gets each outgoing *raft.AppendEntriesRequest before it is cut.
	OnSend func(request any)
}
