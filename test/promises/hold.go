// Package promises checks that the names in a release stay: commands, settings, metrics and everything else
// that scripts, files and dashboards refer to. If a change fails here, read docs/promises.md.
package promises

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// listFile returns the file with the named list of the last release. Tests call it from folders of any depth.
func listFile(t *testing.T, list string) string {
	t.Helper()
	module, err := exec.CommandContext(t.Context(), "go", "env", "GOMOD").Output()
	require.NoError(t, err)
	return filepath.Join(filepath.Dir(string(module)), "test/promises/released", list+".txt")
}

// RequireKept compares the current lines with the named list of the last release. It fails t for
// each released line that is missing. If LOGD_TEST_RELEASE is set, RequireKept saves the current lines as the new list,
// provided that none is missing.
func RequireKept(t *testing.T, list string, current []string) {
	t.Helper()
	require.NotEmpty(t, current, "%s: found nothing", list)
	file := listFile(t, list)
	current = slices.Compact(slices.Sorted(slices.Values(current)))
	gone := missing(Released(t, list), current)
	for _, line := range gone {
		t.Errorf("%s: the last release has %q, which is missing or has changed: docs/promises.md says what to do", list, line)
	}
	if os.Getenv("LOGD_TEST_RELEASE") != "" && len(gone) == 0 {
		require.NoError(t, os.WriteFile(file, []byte(strings.Join(current, "\n")+"\n"), 0o644))
	}
}

// Released returns the named list of the last release. It returns nil if LOGD_TEST_RELEASE is set and the list does
// not exist yet.
func Released(t *testing.T, list string) []string {
	t.Helper()
	text, err := os.ReadFile(listFile(t, list))
	if os.Getenv("LOGD_TEST_RELEASE") != "" && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	require.NoError(t, err)
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

// missing returns the lines of a released list that are not among the current lines.
func missing(list, current []string) (gone []string) {
	for _, line := range list {
		if !slices.Contains(current, line) {
			gone = append(gone, line)
		}
	}
	return gone
}
