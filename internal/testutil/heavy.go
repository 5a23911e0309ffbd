package testutil

import "testing"

// Heavy marks a sweep, a simulation, or a test of much data or virtual time. Such a test skips with -short, so make test
// and make test-race-short leave it out. make test-heavy and make test-race run it.
//
// Call it from the Test function itself, not from a helper: make test-heavy finds the tests by that line.
func Heavy(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("make test-heavy runs it")
	}
}
