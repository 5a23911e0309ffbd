package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/test/harness"
)

// inOwnNetwork runs the calling test in a process with its own network and mounts. Its changes to the network
// are invisible outside, and vanish with the process. It reports whether this is that process.
// env is added to its environment.
func inOwnNetwork(t *testing.T, env ...string) bool {
	t.Helper()
	const mark = "LOGD_TEST_OWN_NETWORK"
	if os.Getenv(mark) != "" {
		return true
	}
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-test.timeout=10m")
	cmd.Env = slices.Concat(os.Environ(), env, []string{mark + "=1", binVariable + "=" + bin})
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS,
		Pdeathsig:  syscall.SIGKILL,
	}
	out, err := cmd.CombinedOutput()
	t.Logf("in its own network:\n%s", out)
	require.NoError(t, err)
	return false
}

// hosts are network namespaces on one bridge. The test itself sits on the bridge.
type hosts struct {
	*harness.Hosts
	t *testing.T
}

func newHosts(t *testing.T) *hosts {
	t.Helper()
	h := &hosts{&harness.Hosts{Bridge: "br0"}, t}
	// `ip netns` keeps its names under /run/netns. A private /run hides the test's names from the machine.
	require.NoError(t, syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""))
	require.NoError(t, syscall.Mount("tmpfs", "/run", "tmpfs", 0, ""))
	h.ip("link set lo up")
	h.ip("link add br0 type bridge")
	h.ip("addr add 10.77.0.254/24 dev br0")
	h.ip("link set br0 up")
	return h
}

func (h *hosts) ip(args string) {
	h.t.Helper()
	require.NoError(h.t, harness.IP(args))
}

// cut takes host i off the network, both ways; reconnect puts it back.
func (h *hosts) cut(i int)       { h.ip(fmt.Sprintf("link set v%d down", i)) }
func (h *hosts) reconnect(i int) { h.ip(fmt.Sprintf("link set v%d up", i)) }

// blockOneWay makes host i unable to send to host j, which can still send to it.
func (h *hosts) blockOneWay(i, j int) {
	h.ip(fmt.Sprintf("-n h%d route add blackhole %s/32", i, h.Address(j)))
}

func (h *hosts) unblockOneWay(i, j int) {
	h.ip(fmt.Sprintf("-n h%d route del blackhole %s/32", i, h.Address(j)))
}
