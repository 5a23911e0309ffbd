// Package suite assigns a test to a suite. A test that joins none needs only Go, and every go test runs it.
//
// It links only the standard library, so that the modules below test can use it without further requirements.
package suite

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"
)

// variable names the suites that run in addition to the tests without a suite. make test-all sets it to "heavy".
const variable = "LOGD_SUITE"

// Join puts a test into the suite that make test-<name> runs, or into "heavy", which is a part of make test-all. Elsewhere the
// test skips, unless the flag -run selects it.
//
// Call it in the first line of the Test function, with a literal name: test/run/suite.sh finds a suite's tests by that line.
func Join(t *testing.T, name string) {
	t.Helper()
	if !IsChosen(name) {
		t.Skipf("it is in the suite %s; the flag -run selects it too", name)
	}
}

// IsChosen reports whether the tests of a suite may run. A TestMain asks it before a costly preparation.
func IsChosen(name string) bool {
	if !flag.Parsed() {
		flag.Parse()
	}
	return slices.Contains(strings.Fields(os.Getenv(variable)), name) || flag.Lookup("test.run").Value.String() != ""
}
