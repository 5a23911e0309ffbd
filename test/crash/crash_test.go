// The race detector makes the enumeration ten times slower, and has nothing to find with one goroutine per log.

//go:build !race

package main

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
)

// crash runs the program, and returns its output and exit code.
func crash(args ...string) (stdout, stderr string, code int) {
	var out, progress strings.Builder
	code = program(args, &out, &progress)
	return out.String(), progress.String(), code
}

// briefWorkloads runs the workloads that must catch each planted bug, in a fixed order.
func briefWorkloads(args ...string) (stdout, stderr string, code int) {
	return crash(append(args, "-procs", "1", "-brief", "-seed", "7", "-workloads", "24")...)
}

// L2, L3, L5, L10, L11 of commitlog: a sample of what make test-crash does.
func TestCrashStates(t *testing.T) {
	suite.Join(t, "heavy")
	const states = 50_000
	stdout, stderr, code := crash("-seed", "1", "-states", strconv.Itoa(states))
	require.Zero(t, code, stderr)
	summary := regexp.MustCompile(`(?m)^(\d+) crash states checked, 0 violations\n\z`).FindStringSubmatch(stdout)
	require.NotNil(t, summary, stdout)
	n, err := strconv.Atoi(summary[1])
	require.NoError(t, err)
	require.GreaterOrEqual(t, n, states)
	require.Regexp(t, ` [1-9]\d* compressed batches`, stderr)
	t.Log(stderr + stdout)
}

// This is also the check for the disk bugs in the folder planted.
func TestBriefWorkloads(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	stdout, stderr, code := briefWorkloads()
	require.Zero(t, code, stderr)
	require.Regexp(t, `^\d+ crash states checked, 0 violations\n$`, stdout)
}

// A crash exposes each skipped or misordered filesystem operation.
func TestPlantedBugs(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for _, b := range bugs() {
		t.Run(b.name, func(t *testing.T) {
			t.Parallel()
			stdout, stderr, code := briefWorkloads("-plant", b.name)
			require.Equal(t, 1, code, "no check detected the planted bug (%s): %s", b.description, stdout)
			require.Contains(t, stderr, "VIOLATION (crash)")
			require.Contains(t, stderr, "again: go run ./test/crash")
		})
	}
}
