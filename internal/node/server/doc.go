// Package server serves a node's RPC port: the gRPC services of log.v1 and node.v1 over mutual TLS. Raft's connections
// arrive at the same port, and the server passes them to Raft.
//
// This package accepts connections, admits calls and routes them. The handlers are in the packages below internal.
// DESIGN.md has the layout, the invariants and the steps for a new RPC.
package server
