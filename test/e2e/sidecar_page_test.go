package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// The test types the first part of the sidecar's page into one shell, in a fresh checkout: from the build to the first
// call and the first scrape.
//
//docs:run docs/sidecar/README.md local
func TestSystemSidecarPage(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	const page = "docs/sidecar/README.md"
	tools := filepath.Dir(clientTool(t, "grpcurl"))
	_, toolsErr := exec.LookPath(filepath.Join(tools, "prometheus")) // .ci/run unpacks it there
	_, pathErr := exec.LookPath("prometheus")
	if toolsErr != nil && pathErr != nil {
		t.Skip("prometheus is not here: it is in Debian's package prometheus")
	}
	if !inOwnNetwork(t, toolsMark+"="+tools, "PATH="+os.Getenv("PATH")+":"+tools) {
		return
	}
	require.NoError(t, harness.IP("link set lo up"))
	d := newDesk(t, true)
	// The page's servers are jobs of the shell, and would outlive a failed test.
	defer d.enter("kill $(jobs -p) 2>/dev/null; wait")

	blocks := docBlocks(t, page)
	for i, b := range blocks {
		switch b.info {
		case "go":
			example := testutil.ReadFile(t, filepath.Join(repo, "examples", "plain", "main.go"))
			for _, line := range b.body {
				require.Contains(t, example, "\t"+line+"\n")
			}
		case "sh local":
			var shown []string
			if blocks[i+1].info == "text" {
				shown = blocks[i+1].body
			}
			b.info = "sh dev"
			d.follow(fmt.Sprintf("%s:%d", page, b.line), b, shown)
		}
	}
	left, _ := d.enter("jobs -pr")
	require.Empty(t, strings.TrimSpace(left), "the page leaves servers running")
}
