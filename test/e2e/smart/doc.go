// Package smart is a client that does its own load balancing, like the client in the book "Distributed Services with
// Go": a gRPC resolver calls GetServers, and a picker sends produces to the leader and consumes to the followers in
// turn.
//
// It is deliberately an outsider: it knows only log.v1 and plain TLS. Tests use it to check how such a client
// fares with a cluster and with a proxy. Nothing that ships imports it.
package smart
