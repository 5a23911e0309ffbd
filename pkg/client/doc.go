// Package client is a small Go client of log.v1: it produces in a pipeline,
// consumes from an offset on, and asks where the log begins and ends. A Topic does the
// same for a named log, and adds conditions, atomic batches and administration.
// With a [Cursor] the cluster remembers how far a consumer is, and a [Queue] shares a topic
// among workers.
//
// Invariant: the package reports a record as acknowledged only if a server acknowledged it. A method
// repeats a request only if its comment says so.
//
// The commands use it, and it is promised to importers. It speaks to one
// address, a sidecar's or a node's; it does not balance.
package client
