package testutil_test

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The Makefile decides from the source which tests are heavy, and which results go test may cache. These tests keep the
// source in the form that it relies on.

// goFiles returns the text of the checkout's Go files by their paths. It sets apart those of other modules, which neither
// make test nor make test-heavy runs.
func goFiles(t *testing.T) (ours, others map[string]string) {
	t.Helper()
	root := os.DirFS("../..")
	ours, others = map[string]string{}, map[string]string{}
	otherModule := ""
	require.NoError(t, fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case d.IsDir() && (name == "bin" || d.Name() == "testdata" || strings.HasPrefix(d.Name(), ".")):
			return fs.SkipDir
		case d.IsDir():
			if _, err := fs.Stat(root, path.Join(name, "go.mod")); err == nil {
				otherModule = name + "/"
			}
			return nil
		case path.Ext(name) != ".go" || name == "internal/testutil/makefile_test.go":
			return nil
		}
		text, err := fs.ReadFile(root, name)
		if otherModule != "" && strings.HasPrefix(name, otherModule) {
			others[name] = string(text)
		} else {
			ours[name] = string(text)
		}
		return err
	}))
	require.Contains(t, ours, "cmd/logd/main.go")
	return ours, others
}

// A test that make test skips and make test-heavy does not find would never run.
func TestHeavyIsCalledByTheTestItself(t *testing.T) {
	const call = "testutil.Heavy"
	ours, others := goFiles(t)
	for name, text := range others {
		assert.False(t, strings.Contains(text, call), "%s: make test-heavy runs only the root module", name)
	}
	for name, text := range ours {
		function := ""
		for line := range strings.Lines(text) {
			if strings.HasPrefix(line, "func ") || strings.HasPrefix(line, "var ") {
				function = line
			}
			if code, _, _ := strings.Cut(line, "//"); strings.Contains(code, call) {
				assert.Regexp(t, `^func Test`, function, "%s: move the call of Heavy into the tests", name)
				assert.NotContains(t, text, "//go:build system", "%s: make test-heavy does not build this file", name)
			}
		}
	}
}

// The cache of go test knows the test's binary and the files that it opens, but not the source of a program that it
// builds. So make test reruns the packages that import gobuild, and a test must not use the go command in another way.
func TestTestsBuildProgramsOnlyWithGobuild(t *testing.T) {
	isAllowed := map[string]bool{
		"internal/testutil/gobuild": true,
		"internal/testutil/deptest": true, // its tests open the folders that go list reads
		"test/promises":             true, // it only asks for the path of the checkout
		"test/crash/planted":        true, // its tests do not run that code
		"test/kubernetes":           true, // only make test-kubernetes runs it, without the cache
		"tools/dist":                true, // its tests build a small module from their own strings
	}
	ours, _ := goFiles(t)
	for name, text := range ours {
		if strings.Contains(text, `/internal/testutil/gobuild"`) {
			isAllowed[path.Dir(name)] = true
		}
	}
	startsGo := regexp.MustCompile(`Command(Context)?\(.*"(go|make)"|"go", "(build|run|test|tool)"`)
	for name, text := range ours {
		assert.False(t, startsGo.MatchString(text) && !isAllowed[path.Dir(name)], "%s starts the go command; use package gobuild", name)
	}
}
