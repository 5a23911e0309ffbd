// Package testutil has what many tests need: a check for leaked goroutines, virtual time, functions
// that wait for a condition, HTTP and gRPC on loopback, the values of metrics, the text of files and
// commands, batches of records, and a log that can be read while it is written.
//
// Only tests and their harness may import it.
package testutil
