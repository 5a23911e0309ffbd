// Package produce appends the records that a proxy's clients send, each exactly once where
// that is possible.
//
// It gathers the records of one principal into batches, and sends these over one ordered
// stream to the leader. Each batch carries a producer id, an epoch and a sequence number, by
// which the log recognises a batch that comes again. While no leader makes progress, records
// are held. Records for many topics share a batch, as its parts.
//
// Invariant: a record that was acknowledged to a client is in the log once, at the acknowledged offset. A record of
// unknown outcome is never sent again under another sequence number. pkg/proxy/DESIGN.md numbers all invariants, and DESIGN.md
// explains the design.
//
// Package forward creates one Service and registers it with the gRPC server for clients.
package produce
