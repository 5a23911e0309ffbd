//go:build system

package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// toolsMark passes the tools to the process with its own network, which could not fetch them.
const toolsMark = "LOGD_TEST_TOOLS"

// clientTool returns the path of a client that tools/test pins. It builds the client unless make test-system
// has done so.
func clientTool(t *testing.T, name string) string {
	t.Helper()
	dir := os.Getenv(toolsMark)
	if dir == "" {
		dir = t.TempDir()
		cmd := exec.Command("go", "build", "-buildvcs=false", "-o", dir+string(filepath.Separator), "tool")
		cmd.Dir = filepath.Join(repo, "tools", "test")
		cmd.Env = append(os.Environ(), "GOWORK=off", "CGO_ENABLED=0")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		t.Setenv(toolsMark, dir)
	}
	return filepath.Join(dir, name)
}
