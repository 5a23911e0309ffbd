package e2e_test

import (
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// During a rolling upgrade, logd operator upgrade names exactly the old members and changes nothing, whichever version
// leads. Left to itself, an old leader would call the cluster upgraded.
func TestUpgradeLatestCommandNamesOldMembers(t *testing.T) {
	suite.Join(t, "upgrade")
	t.Parallel()
	old := oldPrograms(t)
	w := prepare(t, nil, func(o *harness.Options) { o.Bin = old })
	w.up()
	first, second, third := w.Nodes[0], w.Nodes[1], w.Nodes[2]
	w.requireUpgradeRefused(first, upgradeRefusal{old: w.Nodes})

	w.restart(third, bin)
	w.requireUpgradeRefused(first, upgradeRefusal{old: w.others(third)})
	w.requireUpgradeRefused(third, upgradeRefusal{old: w.others(third)})

	w.restart(second, bin)
	w.requireUpgradeRefused(first, upgradeRefusal{old: []*harness.Node{first}})
	w.stop(third)
	w.requireUpgradeRefused(first, upgradeRefusal{old: []*harness.Node{first}, silent: third})
	w.startWith(third, bin)

	w.elect(third)
	out, err := w.adminCommand(old, "operator", "upgrade", "-yes").CombinedOutput()
	require.Error(t, err, "the command of the last release: %s", out)
	require.Contains(t, string(out), first.Name+".")

	w.restart(first, bin)
	w.switchToNewestFormat() // it requires that nothing has changed so far
}

// upgradeRefusal has the members that keep a cluster from switching its format.
type upgradeRefusal struct {
	old    []*harness.Node
	silent *harness.Node
}

// requireUpgradeRefused runs logd operator upgrade under that leader, as a dry run and in earnest.
func (w *world) requireUpgradeRefused(leader *harness.Node, want upgradeRefusal) {
	w.t.Helper()
	for _, flag := range []string{"-dry-run", "-yes"} {
		w.until("logd operator upgrade "+flag+" names the members", func() error {
			w.elect(leader)
			out, err := w.adminCommand(bin, "operator", "upgrade", flag).CombinedOutput()
			exit, hasFailed := errors.AsType[*exec.ExitError](err)
			require.True(w.t, hasFailed, "%v: %s", err, out)
			require.Equal(w.t, 1, exit.ExitCode(), "%s", out)
			return want.check(w, string(out))
		})
	}
}

// check returns an error unless the output names just these members. One that has just started may still be silent.
func (r upgradeRefusal) check(w *world, output string) error {
	_, members, _ := strings.Cut(output, fmt.Sprintf("the switch to format %d needs every node", newestFormat))
	old, silent, _ := strings.Cut(members, "no response from")
	for _, n := range w.Nodes {
		isNamedOld := strings.Contains(old, n.Name+".")
		isNamedSilent := strings.Contains(silent, n.Name+".")
		if isNamedOld != slices.Contains(r.old, n) || isNamedSilent != (n == r.silent) {
			return fmt.Errorf("the output is wrong about %s: %s", n.Name, output)
		}
	}
	return nil
}
