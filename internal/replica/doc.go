// Package replica is one replicated log: it turns batches into committed,
// numbered records on a majority of nodes.
//
// Invariant: every node applies the same entries in the same order, and so gives every accepted batch the
// same offsets, each only once. A batch is acknowledged only after it is durable on a majority. If its producer
// retries it within the window, the response has the original offsets. DESIGN.md numbers the invariants and
// describes the effect of each fault.
//
// It wires four layers of packages together: leader, consensus, store and state. ARCHITECTURE.md draws them.
//
// Package agent creates the Replica. The server submits batches to it and reads its log. The server and autopilot
// change its configuration. Of the packages that use a Replica, only autopilot knows hashicorp/raft.
//
// It decodes records only to compare retries and to serve queues. It never asks gossip, never talks gRPC, and never
// holds more than one log: several replicas may live in one process.
package replica
