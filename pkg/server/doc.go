// Package server serves a node's RPC port: the services log.v1.Log, log.v1.Topics and node.v1.Node over mutual TLS.
// Raft's connections arrive at the same port, and the server passes them to Raft.
//
// Invariants. A record leaves with the offset that the log gave it. The server removes a client's offset,
// term and type from every record before submitting it, and appends the offset to the stored bytes on the way
// out. It submits and acknowledges the batches of one stream in the order of arrival. The first refused batch
// ends the stream after the earlier acknowledgements, and no later batch is submitted. A record whose request
// id belongs to another record is refused, never acknowledged. The server reads a caller's identity from its
// certificate once per connection, and every method names the roles that it accepts.
//
// A refused part is reported in the result of its batch, and does not end an Append stream (parts.go). The right on a
// topic is checked before the topic is looked up, so a refusal does not reveal whether it exists (rights.go). Every
// read by offset goes through the catalog, and log.v1.Log means the topic "default" (reading.go). Only the leader
// answers for cursors and queues, through package dispatch. longpoll.go says when a wait ends.
//
// A node that has lost leadership makes its clients reconnect, by draining their connections.
// reconnect.go explains why. Proxies know the leader, and stay connected.
//
// The agent makes one Server per node. status.go is the one place where domain errors become statuses. The
// package never touches Raft or the disk itself, never retries, and starts no goroutine before Serve.
//
// Not promised to importers outside this repository.
package server
