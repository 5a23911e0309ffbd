package testutil

import "testing"

// Heavy marks a sweep, a simulation, or a test of much data or virtual time. The race detector makes those about ten times
// slower, so make test-race-short skips them. make test and make test-race run them.
func Heavy(t testing.TB) {
	t.Helper()
	if Race && testing.Short() {
		t.Skip("make test-race runs it with the race detector")
	}
}
