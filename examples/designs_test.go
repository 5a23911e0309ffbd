package examples_test

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// designs lists the pages with numbered invariants, and the packages that keep them. A number cited in these
// packages refers to that page. Each invariant of a strict page is cited by a test.
var designs = []struct {
	page     string
	packages []string
	strict   bool
}{
	{"pkg/commitlog/DESIGN.md", []string{"pkg/commitlog", "test/crash"}, true},
	{"internal/replica/DESIGN.md", []string{"internal/replica", "internal/replica/*", "internal/replica/*/*"}, true},
	{"pkg/proxy/DESIGN.md", []string{"pkg/proxy", "internal/proxy/*/*"}, false},
	{"internal/proxy/calls/produce/DESIGN.md", nil, false},
	{"internal/proxy/calls/consume/DESIGN.md", nil, false},
}

var (
	invariant   = regexp.MustCompile(`(?m)^- \*\*([FILRX][0-9]{1,2})\b`)
	citation    = regexp.MustCompile(`\b[FILRX][0-9]{1,2}\b`)
	testName    = regexp.MustCompile(`\b(?:Test|Fuzz)[A-Z][A-Za-z0-9_]*`)
	lineComment = regexp.MustCompile(`//.*`)
)

// TestDesignPagesMatchTheCode compares the design pages with the code:
// tests that a page names exist, invariants that code cites
// are on the page, and each invariant of a strict page is cited by a test.
func TestDesignPagesMatchTheCode(t *testing.T) {
	tests := testFunctions(t)
	for _, d := range designs {
		t.Run(d.page, func(t *testing.T) {
			text, err := os.ReadFile(filepath.Join("..", d.page))
			require.NoError(t, err)
			defined := map[string]bool{}
			for _, m := range invariant.FindAllStringSubmatch(string(text), -1) {
				require.False(t, defined[m[1]], "the page defines %s twice", m[1])
				defined[m[1]] = true
			}
			if d.strict {
				require.NotEmpty(t, defined)
			}
			for _, name := range testName.FindAllString(string(text), -1) {
				require.True(t, tests[name], "the page names %s, which does not exist", name)
			}
			cited := map[string]bool{} // by a test
			for _, pkg := range d.packages {
				files, err := filepath.Glob(filepath.Join("..", pkg, "*.go"))
				require.NoError(t, err)
				require.NotEmpty(t, files)
				for _, file := range files {
					source, err := os.ReadFile(file)
					require.NoError(t, err)
					for _, comment := range lineComment.FindAllString(string(source), -1) {
						for _, i := range citation.FindAllString(comment, -1) {
							require.True(t, defined[i], "%s cites %s, which is not on the page", file, i)
							cited[i] = cited[i] || strings.HasSuffix(file, "_test.go")
						}
					}
				}
			}
			for _, i := range slices.Sorted(maps.Keys(defined)) {
				require.True(t, cited[i] || !d.strict, "no test cites %s", i)
			}
		})
	}
}

// testFunctions returns the names of all tests and fuzz targets.
func testFunctions(t *testing.T) map[string]bool {
	t.Helper()
	found := make(map[string]bool)
	function := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)[A-Za-z0-9_]*)\(`)
	for _, root := range []string{"../cmd", "../config", "../examples", "../internal", "../pkg", "../test"} {
		require.NoError(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, "_test.go") {
				return err
			}
			text, err := os.ReadFile(path)
			for _, m := range function.FindAllStringSubmatch(string(text), -1) {
				found[m[1]] = true
			}
			return err
		}))
	}
	return found
}
