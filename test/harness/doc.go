// Package harness runs a cluster of the built programs on this machine. Each node and proxy is a
// process with its own loopback address, or with its own ports where the system has only 127.0.0.1.
// A test can kill, pause and restart them.
//
// The package waits for every process that it starts, and ends it by its pid when the cluster
// closes. The end-to-end tests, the demo and the benchmarks use it. No program that ships imports
// it.
package harness
