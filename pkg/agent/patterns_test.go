package agent_test

import (
	"path/filepath"
	"testing"

	"github.com/logd-io/logd/internal/testutil"
)

func TestANewClusterFormsByAPatternOfNodes(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	policy := filepath.Join(t.TempDir(), "policy.csv")
	testutil.ReplaceFile(t, policy, "p, n*, *, join\np, some-*, *, produce\n")
	var nodes []*node
	for _, name := range []string{"n0", "n1", "n2"} {
		c := w.config(name, 3)
		c.ACL.Policy = policy
		nodes = append(nodes, w.start(c))
	}
	w.produce("tea", nodes...)
}
