package e2e_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// isLongRunning reports whether a command runs until it is told to end.
func isLongRunning(line string) bool {
	return strings.Contains(line, " agent ")
}

// machine runs shell commands, either locally or on a simulated host.
type machine struct {
	t      *testing.T
	ctx    context.Context
	prefix []string // the arguments that run a command on this machine
	dir    string
	path   string // PATH, with our programs
}

// run runs commands one after the other, each of which must succeed, and returns their output. Long-running
// commands continue until the end of the test.
func (m *machine) run(lines ...string) string {
	m.t.Helper()
	var out bytes.Buffer
	exports := ""
	for _, line := range lines {
		switch {
		case strings.HasPrefix(line, "export "):
			exports += line + "\n"
		case isLongRunning(line):
			m.start(line)
		default:
			out.WriteString(testutil.Output(m.t, m.command(exports+line)))
		}
	}
	return out.String()
}

func (m *machine) argv(script string) []string {
	script = fmt.Sprintf("export PATH=%s\ncd %s\n%s", m.path, m.dir, script)
	return append(append([]string(nil), m.prefix...), "sh", "-c", script)
}

func (m *machine) command(script string) *exec.Cmd {
	argv := m.argv(script)
	return exec.CommandContext(m.ctx, argv[0], argv[1:]...)
}

// start starts a long-running command. When asked to end, it must exit with code 0.
func (m *machine) start(line string) *harness.Process {
	m.t.Helper()
	argv := m.argv("exec " + line)
	p := &harness.Process{Name: line, Path: argv[0], Args: argv[1:], Log: filepath.Join(m.t.TempDir(), "out")}
	require.NoError(m.t, p.Start())
	m.t.Cleanup(func() {
		if p.IsRunning() {
			ctx, cancel := context.WithTimeout(context.Background(), waitTimeout) // the test's context has ended
			defer cancel()
			require.NoError(m.t, p.Stop(ctx))
		}
		if m.t.Failed() {
			m.t.Logf("the end of the output of %q:\n%s", line, p.Tail(40))
		}
	})
	return p
}

func (m *machine) until(what string, ok func() error) {
	m.t.Helper()
	require.NoError(m.t, harness.Within(m.ctx, waitTimeout, what, ok))
}

// newMachine returns this machine, with the programs in the path. Its folder looks like a checkout after make build.
func newMachine(t *testing.T) *machine {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(t.Context(), waitTimeout*6, errors.New("the test took too long"))
	t.Cleanup(cancel)
	dir := t.TempDir()
	require.NoError(t, os.Symlink(bin, filepath.Join(dir, "bin")))
	examples, err := filepath.Abs(filepath.Join(repo, "examples"))
	require.NoError(t, err)
	require.NoError(t, os.Symlink(examples, filepath.Join(dir, "examples")))
	path := bin + ":" + filepath.Dir(clientTool(t, "grpcurl")) + ":" + os.Getenv("PATH")
	return &machine{t: t, ctx: ctx, dir: dir, path: path}
}

// The test sets up a cluster as the manual describes: three nodes and a sidecar, each on its own host with the
// files that logd init has written for it. A block's marker says where it runs.
//
//docs:run docs/ops/cluster.md local, credentials, node, operator
//docs:run docs/sidecar/README.md sidecar
func TestSystemClusterSetup(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	if !inOwnNetwork(t, toolsMark+"="+filepath.Dir(clientTool(t, "grpcurl"))) {
		return
	}
	const clusterPage, sidecarPage = "docs/ops/cluster.md", "docs/sidecar/README.md"
	commands := map[string][]string{"sidecar": docCommands(t, sidecarPage, "sidecar")}
	for _, marker := range []string{"local", "credentials", "node"} {
		commands[marker] = docCommands(t, clusterPage, marker)
	}
	for _, b := range docBlocks(t, clusterPage) { // TestLongClusterRunbook runs the later chapters
		if b.info == "sh operator" && b.chapter == "Connect as an administrator" {
			commands["operator"] = append(commands["operator"], b.commands()...)
		}
	}
	h := newHosts(t)
	operator := newMachine(t)
	operator.run(commands["local"]...)
	operator.run(commands["credentials"]...)
	etc := privateEtc(t, h)
	nodes := map[string]*machine{}
	for i := 1; i <= 3; i++ {
		name := fmt.Sprintf("node%d", i)
		nodes[name] = operator.host(h, i, "logd")
		operator.run(fmt.Sprintf("cp -r cluster/%s/logd %s/netns/h%d/", name, etc, i))
	}
	sidecar := operator.host(h, 101, "logproxy")
	operator.run(fmt.Sprintf("cp -r cluster/proxy1/logproxy %s/netns/h101/", etc))

	agents := map[string]*harness.Process{}
	for name, m := range nodes {
		for _, line := range commands["node"] {
			if isLongRunning(line) {
				agents[name] = m.start(line)
				break
			}
			m.run(line)
		}
		require.Contains(t, agents, name, "no block starts a node")
	}
	sidecar.run(commands["sidecar"]...)
	sidecar.run("echo hello | logd produce")
	require.Equal(t, "hello\n", sidecar.run("logd consume"))
	gossip := nodes["node1"].run(commands["node"][len(commands["node"])-1])
	require.Contains(t, gossip, "proxy1.")
	seen := operator.run(commands["operator"]...)
	require.Equal(t, 3, strings.Count(seen, "leader"), "members, list-peers and autopilot each name one leader:\n%s", seen)

	inline := func(doc, line string) string {
		require.Contains(t, testutil.ReadFile(t, filepath.Join(repo, doc)), "`"+line+"`")
		return line
	}
	require.Equal(t, "ready\n", sidecar.run(inline(sidecarPage, "curl 127.0.0.1:8412/readyz")))
	out, err := operator.command(inline(clusterPage, "logd validate examples/hcl/broken.hcl")).CombinedOutput()
	require.Error(t, err)
	require.Equal(t, 3, bytes.Count(out, []byte("on examples/hcl/broken.hcl line ")), "%s", out)
}

// privateEtc replaces /etc with a copy that only this process and its children see. On each host, the files in
// /etc/netns/<host> appear directly in /etc.
func privateEtc(t *testing.T, h *hosts) string {
	t.Helper()
	const copied, etc = "/run/etc", "/etc"
	out, err := exec.Command("cp", "-a", etc, copied).CombinedOutput()
	require.NoError(t, err, "%s", out)
	names := "127.0.0.1 localhost\n"
	for i := 1; i <= 3; i++ {
		names += fmt.Sprintf("%s node%d.example.net\n", h.Address(i), i)
	}
	require.NoError(t, os.Remove(filepath.Join(copied, "hosts")))
	require.NoError(t, os.WriteFile(filepath.Join(copied, "hosts"), []byte(names), 0o644))
	require.NoError(t, os.MkdirAll(filepath.Join(copied, "logd"), 0o755))
	require.NoError(t, os.MkdirAll(filepath.Join(copied, "logproxy"), 0o755))
	require.NoError(t, syscall.Mount(copied, etc, "", syscall.MS_BIND, ""))
	require.NoError(t, syscall.Mount("tmpfs", "/var/lib", "tmpfs", 0, ""))
	return etc
}

// host returns a machine with its own folders /etc/<program> and /var/lib/logd.
func (m *machine) host(h *hosts, i int, program string) *machine {
	m.t.Helper()
	state := fmt.Sprintf("/var/lib/h%d", i)
	require.NoError(m.t, os.MkdirAll(state, 0o700))
	require.NoError(m.t, os.MkdirAll("/var/lib/logd", 0o700))
	require.NoError(m.t, os.MkdirAll(fmt.Sprintf("/etc/netns/h%d/%s/tls", i, program), 0o755))
	// ip netns exec gives a command mounts of its own, too.
	prefix, err := h.Command(i, []string{"sh", "-c", "mount --bind " + state + ` /var/lib/logd && exec "$0" "$@"`})
	require.NoError(m.t, err)
	host := *m
	host.prefix = prefix
	return &host
}
