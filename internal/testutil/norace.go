//go:build !race

package testutil

// Race is true if the test runs with the race detector.
const Race = false
