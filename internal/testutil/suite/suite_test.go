package suite_test

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The scripts in test/run decide from the source which tests a suite has, and which results go test may cache. These tests keep
// the source in the form that they rely on.

// sourceFiles returns the text of the checkout's files with that extension, by their paths. It sets apart those of other
// modules, which make test-all does not run.
func sourceFiles(t *testing.T, extension string) (ours, others map[string]string) {
	t.Helper()
	root := os.DirFS("../../..")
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
		case path.Ext(name) != extension || path.Dir(name) == "internal/testutil/suite":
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
	require.NotEmpty(t, ours)
	return ours, others
}

// A test that skips by default, and that no target finds, would never run.
func TestEveryTestOfASuiteIsFound(t *testing.T) {
	recipes, recipesOfOthers := sourceFiles(t, ".mk")
	maps.Copy(recipes, recipesOfOthers)
	targets := strings.Join(slices.Collect(maps.Values(recipes)), "\n")
	wellFormed := regexp.MustCompile(`(?m)^func Test\w+\(t \*testing\.T\) \{.*\n\tsuite\.Join\(t, "([a-z0-9-]+)"\)$`)

	files, others := sourceFiles(t, ".go")
	maps.Copy(files, others)
	for name, text := range files {
		joins := wellFormed.FindAllStringSubmatch(text, -1)
		assert.Len(t, joins, strings.Count(text, "suite.Join("), "%s: call suite.Join in a test's first line, with a literal name", name)
		for _, join := range joins {
			if join[1] == "heavy" {
				assert.NotContains(t, others, name, "make test-all runs only the root module")
				continue
			}
			assert.True(t, strings.Contains(targets, "\ntest-"+join[1]+":"), "%s: no .mk file has the target test-%s", name, join[1])
		}
	}
}

// A build tag or a check of -short would be a second way to leave a test out, and no target would run what it hides.
func TestNoOtherWayLeavesATestOut(t *testing.T) {
	ownTag := regexp.MustCompile(`(?m)^//go:build !?(system|integration|e2e|slow|long|heavy)\b`)
	ours, _ := sourceFiles(t, ".go")
	for name, text := range ours {
		isForAPerson := name == "test/kubernetes/manual_test.go" // -short ends its one test early
		assert.False(t, ownTag.MatchString(text), "%s: use suite.Join in place of the build tag", name)
		assert.False(t, strings.Contains(text, "testing.Short()") && !isForAPerson, "%s: no target passes -short; use suite.Join", name)
	}
}

// The cache of go test knows the test's binary and the files that it opens, but not the source of a program that it
// builds. So changed.sh reruns the packages that import gobuild, and a test must not use the go command in another way.
func TestTestsBuildProgramsOnlyWithGobuild(t *testing.T) {
	isAllowed := map[string]bool{
		"internal/testutil/gobuild": true,
		"internal/testutil/deptest": true, // its tests open the folders that go list reads
		"test/promises":             true, // it only asks for the path of the checkout
		"test/crash/planted":        true, // its tests do not run that code
		"test/kubernetes":           true, // only make test-kubernetes runs it, without the cache
		"tools/dist":                true, // its tests build a small module from their own strings
	}
	ours, _ := sourceFiles(t, ".go")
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
