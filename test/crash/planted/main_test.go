package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A change to code that a bug replaces, or to the name of its check, must update the bug's file.
func TestEveryBugApplies(t *testing.T) {
	const root = "../../.."
	bugs, err := load(".", nil)
	require.NoError(t, err)
	for _, b := range bugs {
		t.Run(b.name, func(t *testing.T) {
			_, err := plant(root, []bug{b})
			require.NoError(t, err)
			paths, err := filepath.Glob(filepath.Join(root, b.check.dir, "*_test.go"))
			require.NoError(t, err)
			test, _, _ := strings.Cut(b.check.test, "/")
			require.True(t, slices.ContainsFunc(paths, func(path string) bool {
				source, err := os.ReadFile(path)
				require.NoError(t, err)
				return strings.Contains(string(source), "\nfunc "+test+"(")
			}), "%s has no %s", b.check.dir, test)
		})
	}
	_, err = plant(root, bugs)
	require.NoError(t, err, "all bugs must apply together")
}

func TestOnlyTheExpectedFailureCatchesABug(t *testing.T) {
	const root = "testdata"
	newBug := func(name, test, old, statement string) bug {
		b, err := parse(name, fmt.Sprintf("# A bug.\ncheck: sum %s\nexpect: sum is 0\nfile: sum/sum.go\nold: %s\nnew: if PLANTED { %s }\nnew: %[2]s\n",
			test, old, statement))
		require.NoError(t, err)
		return b
	}
	const old = "return a + b"
	var out strings.Builder
	require.EqualError(t, run(&out, root, []bug{
		newBug("expected", "TestSum", old, "return 0"),
		newBug("rare", "TestSum\nseeds: 3", old, "return a - b"),
		newBug("harmless", "TestSum", old, ""),
		newBug("different", "TestSum", old, "return 1"),
		newBug("panics", "TestSum", old, `panic("sum is 0")`),
		newBug("broken", "TestBroken", old, "return 0"),
		newBug("absent", "TestSum/absent", old, "return 0"),
	}, false), "5 of 7 bugs were not caught")
	for _, line := range []string{
		"caught  expected .* sum is 0",
		"caught  rare .* TestSum/2: sum is 0",
		"MISSED  harmless .* passes with the bug",
		"MISSED  different .* fails, but not with",
		"MISSED  panics .* did not finish",
		"MISSED  broken .* does not pass without the bug",
		"MISSED  absent .* did not run",
	} {
		require.Regexp(t, line, out.String())
	}
	require.ErrorContains(t, run(&out, root, []bug{newBug("invalid", "TestSum", old, "return c")}, false), "undefined: c")
	require.ErrorContains(t, run(&out, root, []bug{newBug("stale", "TestSum", "a - b", "")}, false), "occurs 0 times")
	require.ErrorContains(t, run(&out, root, []bug{newBug("ambiguous", "TestSum", "int", "")}, false), "occurs 2 times")
}

func TestBugsAreSelectedByName(t *testing.T) {
	bugs, err := load(".", []string{"disk-committed-*", "disk-committed-entries-cut"})
	require.NoError(t, err)
	require.Len(t, bugs, 1)
	_, err = load(".", []string{"disk-*", "absent"})
	require.ErrorContains(t, err, `matches "absent"`)
}

func TestABugMustNotCaptureAConditionBesideIt(t *testing.T) {
	require.True(t, capturesCondition("return ", "a || PLANTED", " && b"))
	require.True(t, capturesCondition("return a &&\n", "PLANTED || b", "\n"))
	require.False(t, capturesCondition("return a && ", "b || PLANTED", "\n"))
	require.False(t, capturesCondition("return ", "(a || PLANTED)", " && b"))
}
