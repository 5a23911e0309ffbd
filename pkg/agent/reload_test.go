package agent_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAReloadRespondsWithDoubtsAboutThePolicy(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	c := w.config("n1", 1)
	c.ACL.Policy = filepath.Join(t.TempDir(), "policy.csv")
	require.NoError(t, os.WriteFile(c.ACL.Policy, []byte("p, n1, *, join\n"), 0o600))
	o := w.operate(c)
	require.Empty(t, o.reload())
	require.NoError(t, os.WriteFile(c.ACL.Policy, []byte("p, n2, *, join\n"), 0o600))
	warnings := o.reload()
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "no rule lets this node, n1, join")
}
