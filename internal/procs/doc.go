// Package procs runs a lightly loaded server on one of Go's processors (GOMAXPROCS), and a busy one on all.
//
// While a processor is idle, each goroutine that becomes ready wakes a second thread, which usually finds no work
// and goes back to sleep. A request passes through several goroutines, so this delays it and takes a quarter
// of the server's CPU time. With one processor the goroutines follow each other on one thread. See ADR 38.
package procs
