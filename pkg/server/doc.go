// Package server is what a node answers on its RPC port: the services log.v1.Log,
// log.v1.Topics and node.v1.Node over mutual TLS, and the hand-over of Raft's connections,
// which come to the same port.
//
// Invariants. A record leaves with the offset the log gave it and never with
// what a client wrote into offset, term or type: those three fields are taken out
// of every record before it is submitted, and the offset is put behind the stored
// bytes on the way out. Batches of one stream are submitted in the order they
// came and acknowledged in that order; the first that is refused ends the stream
// after the acknowledgements before it, and nothing behind it is submitted. A record whose
// request id belongs to another record is refused, never acknowledged. A caller's identity is read from its
// certificate once a connection, and every method names the roles it takes.
//
// The refusal of a part is an outcome of its batch, and ends no Append stream (parts.go). The right on a
// topic is checked before the topic is looked up, so a refusal does not tell whether it exists (rights.go).
// Every read by offset goes through the catalog, and log.v1.Log means the topic "default" (reading.go).
// Only the leader answers for cursors and queues, through package dispatch. longpoll.go says when a wait ends.
//
// A node that does not lead any more lets its clients connect anew, by a GOAWAY that is
// written between gRPC's frames; reconnect.go says why so. Proxies know the leader, and stay.
//
// The agent makes one Server a node. status.go is the one place where domain
// errors become statuses. The package never touches Raft or the disk itself, never
// retries, and starts no goroutine before Serve.
//
// Not promised to importers outside this repository.
package server
