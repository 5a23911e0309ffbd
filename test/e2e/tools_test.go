package e2e_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/gobuild"
)

// toolsMark is the environment variable that names the folder with the built tools. A test process in its own network
// namespace needs it, since that process cannot download them.
const toolsMark = "LOGD_TEST_TOOLS"

// clientTool returns the path of a client that tools/test pins. It builds the client unless make test-system
// has done so.
func clientTool(t *testing.T, name string) string {
	t.Helper()
	dir := os.Getenv(toolsMark)
	if dir == "" {
		dir = t.TempDir()
		cmd := gobuild.Command(filepath.Join(repo, "tools", "test"), dir, "tool")
		cmd.Env = append(os.Environ(), "GOWORK=off", "CGO_ENABLED=0")
		require.NoError(t, gobuild.Run(cmd))
	}
	return filepath.Join(dir, name)
}
