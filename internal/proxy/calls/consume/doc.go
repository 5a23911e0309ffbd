// Package consume handles the reads of a proxy's clients: single records, streams and offsets.
//
// A read goes to the node that the policy chooses, usually a follower, then to others, then to the
// leader, until a node responds to it. Consume streams that are at the same offset share one fetch from a node, and
// continue at another node if that one fails.
//
// Invariant: the offsets that a stream delivers are consecutive, whichever nodes the records
// come from, and no read shows a client an older log than its session has seen. pkg/proxy/DESIGN.md numbers
// all invariants, and DESIGN.md explains the design.
//
// The package forward makes one Service and registers it with the clients' gRPC server.
package consume
