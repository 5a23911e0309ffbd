// Package testutil has what many tests need: a check for leaked goroutines, functions that wait
// for a condition, the values of metrics, and a log that can be read while it is written.
//
// Only tests may import it.
package testutil
