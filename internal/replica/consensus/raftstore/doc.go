// Package raftstore stores the log, the votes and the snapshots of hashicorp/raft in one commit
// log.
//
// Invariants:
//
//   - Everything that Raft was told is stored survives a crash unchanged. After a fault that makes this doubtful, no call returns to Raft.
//   - The log is the only copy of the records. A snapshot here is a checkpoint, the state at one entry. Raft itself never deletes or empties anything.
//
// The package does not interpret entries or the state in checkpoints, and does not
// decide when to take a checkpoint or what to retain. It starts no goroutine. Other modules can import it, but its API
// may change.
package raftstore
