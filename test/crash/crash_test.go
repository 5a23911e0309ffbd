package main

import (
	"bytes"
	"errors"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/gobuild"
)

// build builds the program as make crash does, without the race detector. The detector would make it ten times
// slower, and has nothing to find with one goroutine per log.
func build(t *testing.T) string {
	t.Helper()
	bin := filepath.Join(t.TempDir(), "crash")
	require.NoError(t, gobuild.Run(gobuild.Command(".", bin, "-race=false", "-buildvcs=false", ".")))
	return bin
}

// crash runs the program, and returns its output and whether it succeeded.
func crash(t *testing.T, bin string, args ...string) (stdout, stderr string, clean bool) {
	t.Helper()
	var out, progress bytes.Buffer
	cmd := exec.CommandContext(t.Context(), bin, args...)
	cmd.Stdout, cmd.Stderr = &out, &progress
	err := cmd.Run()
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		require.Equal(t, 1, exit.ExitCode(), progress.String())
	} else {
		require.NoError(t, err)
	}
	return out.String(), progress.String(), err == nil
}

// I2, I3, I5, I10, I11 of commitlog: a sample of what make crash does.
func TestCrashStates(t *testing.T) {
	states := 50_000
	if testing.Short() {
		states = 5_000
	}
	stdout, stderr, clean := crash(t, build(t), "-seed", "1", "-states", strconv.Itoa(states))
	require.True(t, clean, stderr)
	summary := regexp.MustCompile(`(?m)^(\d+) crash states checked, 0 violations\n\z`).FindStringSubmatch(stdout)
	require.NotNil(t, summary, stdout)
	n, err := strconv.Atoi(summary[1])
	require.NoError(t, err)
	require.GreaterOrEqual(t, n, states)
	t.Log(stderr + stdout)
}

// Each planted bug that bugs() lists is caught by a check that is meant for it. The same workloads pass without a bug.
func TestPlantedBugs(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-race runs it")
	}
	const seed, workloads = "7", "24"
	bin := build(t)
	require.GreaterOrEqual(t, len(bugs()), 15)
	for _, b := range bugs() {
		t.Run(b.name, func(t *testing.T) {
			stdout, stderr, clean := crash(t, bin, "-procs", "1", "-brief", "-seed", seed, "-workloads", workloads, "-plant", b.name)
			require.False(t, clean, "no check detected the planted bug (%s): %s", b.description, stdout)
			found := regexp.MustCompile(`VIOLATION \((\w+)\)`).FindStringSubmatch(stderr)
			require.NotNil(t, found, stderr)
			require.Contains(t, b.checks, found[1], stderr)
			require.Contains(t, stderr, "again: go run ./test/crash")
			t.Log(stderr)
		})
	}
	t.Run("none", func(t *testing.T) {
		stdout, stderr, clean := crash(t, bin, "-brief", "-seed", seed, "-workloads", workloads)
		require.True(t, clean, stderr)
		require.Regexp(t, `^\d+ crash states checked, 0 violations\n$`, stdout)
	})
}
