// Package telemetry makes a process observable: it has the root logger, the metrics registry,
// tracing, and the admin HTTP server.
//
// Invariants:
//
//   - Nothing here is global. Registry, sink and server are values, so that a test process can have twenty nodes.
//     Only a main package passes a Sink to go-metrics, since raft and serf write to its default instance.
//   - A reader that hangs never blocks the process. An Output drops log lines, and the admin server ends requests.
//
// The package does not depend on the log, Raft or proxies: the caller supplies readiness and status as functions. It
// is importable, but not promised.
package telemetry
