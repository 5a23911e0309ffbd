package e2e_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/logd-io/logd/internal/testutil"
)

// standIns are the programs that deploy/docker/up calls. They record in the file calls what builds images or affects
// containers. A volume is a folder in volumes, and the file containers lists the services that have a container.
var standIns = map[string]string{
	"make": `[ "$3" != images ] || echo "make images" >>"$ROOT/calls"`,
	"docker": `case $1 in
		ps) cat "$ROOT/containers" ;;
		image) [ -z "$NO_IMAGES" ] ;;
		volume) for name; do :; done; mkdir -p "$ROOT/volumes/$name" ;;
		create) echo "${3%%:*}" ;;
		cp) tar -C "$ROOT/volumes/${3%%:*}" -xf - ;;
		esac`,
	"docker-compose": `[ "$1" != config ] || exec cat "$ROOT/config.yaml"
		echo "$*" >>"$ROOT/calls"
		[ "$1 $3" != "exec $UNREADY" ]`,
}

// dryCompose is a copy of deploy/docker, whose script up runs without Docker.
type dryCompose struct {
	t    *testing.T
	root string
	dir  string // deploy/docker
}

func newDryCompose(t *testing.T) *dryCompose {
	t.Helper()
	root := t.TempDir()
	c := &dryCompose{t: t, root: root, dir: filepath.Join(root, "deploy", "docker")}
	require.NoError(t, os.CopyFS(c.dir, os.DirFS(filepath.Join(repo, "deploy", "docker"))))
	require.NoError(t, os.RemoveAll(filepath.Join(c.dir, "secrets"))) // drop any secrets copied from a developer's checkout
	require.NoError(t, os.Symlink(bin, filepath.Join(root, "bin")))
	for name, script := range standIns {
		c.write(name, "#!/bin/sh\n"+script+"\n")
	}
	c.write("containers", "")

	// Like Compose 1.29, the stand-in prints the services without anchors and comments, also those with a profile.
	var project struct{ Services, Volumes map[string]any }
	require.NoError(t, yaml.Unmarshal([]byte(testutil.ReadFile(t, filepath.Join(c.dir, "compose.yaml"))), &project))
	var config bytes.Buffer
	encoder := yaml.NewEncoder(&config)
	encoder.SetIndent(2)
	require.NoError(t, encoder.Encode(project))
	c.write("config.yaml", config.String())
	return c
}

func (c *dryCompose) write(name, text string) {
	c.t.Helper()
	require.NoError(c.t, os.WriteFile(filepath.Join(c.root, name), []byte(text), 0o700))
}

// run runs a shell command in deploy/docker, and returns the recorded calls and the output.
func (c *dryCompose) run(command string) (calls []string, output string, err error) {
	c.t.Helper()
	c.write("calls", "")
	cmd := exec.CommandContext(c.t.Context(), "sh", "-c", command)
	cmd.Dir, cmd.Env = c.dir, []string{"ROOT=" + c.root, "PATH=" + c.root + ":" + os.Getenv("PATH")}
	out, err := cmd.CombinedOutput()
	for line := range strings.Lines(testutil.ReadFile(c.t, filepath.Join(c.root, "calls"))) {
		calls = append(calls, strings.TrimSpace(line))
	}
	return calls, string(out), err
}

func (c *dryCompose) requireCalls(command string, want ...string) {
	c.t.Helper()
	calls, out, err := c.run(command)
	require.NoError(c.t, err, out)
	require.Equal(c.t, want, calls, command)
}

// volume returns the folder that stands for a volume.
func (c *dryCompose) volume(name string) string {
	return filepath.Join(c.root, "volumes", "logd_"+name)
}

const (
	buildImages   = "make images"
	startNodes    = "up -d --no-recreate --remove-orphans node1 node2 node3"
	replaceOthers = "up -d --no-deps --always-recreate-deps demo gateway shop shop-network shop-sidecar"
)

func TestSmokeComposeUpReplacesNoNodeUnasked(t *testing.T) {
	t.Parallel()
	c := newDryCompose(t)
	c.requireCalls("./up", buildImages, startNodes, replaceOthers)

	c.write("containers", "gateway\nnode1\nnode2\nnode3\n")
	replaceInFile(t, filepath.Join(c.dir, ".env"), "#COMPOSE_FILE", "COMPOSE_FILE")
	c.requireCalls("./up", startNodes, replaceOthers)
	c.requireCalls("NO_IMAGES=1 ./up", buildImages, startNodes, replaceOthers)
	c.requireCalls("./up --no-start", "up --no-start --no-recreate --remove-orphans node1 node2 node3 gateway")

	calls, out, err := c.run("./up --replace")
	require.Error(t, err)
	require.Contains(t, out, "unknown option --replace")
	require.Empty(t, calls)
}

func TestSmokeComposeUpgradeKeepsAMajority(t *testing.T) {
	t.Parallel()
	await := func(node string) string { return "exec -T " + node + " logd wait -voter -timeout 5m" }
	replace := func(node string) string { return "up -d --no-deps --force-recreate " + node }
	c := newDryCompose(t)
	c.write("containers", "node1\nnode2\nnode3\n")
	all := []string{
		buildImages, startNodes,
		await("node2"), await("node3"), replace("node1"), await("node1"),
		await("node1"), await("node3"), replace("node2"), await("node2"),
		await("node1"), await("node2"), replace("node3"), await("node3"),
		replaceOthers,
	}
	c.requireCalls("./up --upgrade", all...)

	for _, node := range []string{"node1", "node2", "node3"} {
		calls, out, err := c.run("UNREADY=" + node + " ./up --upgrade")
		require.Error(t, err)
		require.Contains(t, out, node+" is not a ready voter")
		require.Equal(t, all[:slices.Index(all, await(node))+1], calls)
	}
}

// A folder secrets from before an application was added lacks its certificate.
func TestSmokeComposeUpAddsOnlyMissingSecrets(t *testing.T) {
	t.Parallel()
	c := newDryCompose(t)
	c.requireCalls("./up", buildImages, startNodes, replaceOthers)
	read := func(volume, file string) string { return testutil.ReadFile(t, filepath.Join(c.volume(volume), file)) }
	ca, node, shop := read("shop-tls", "ca.pem"), read("node1-tls", "node.pem"), read("shop-tls", "shop.pem")

	c.requireCalls("rm secrets/shop*.pem && ./up", buildImages, startNodes, replaceOthers)
	require.Equal(t, ca, read("shop-tls", "ca.pem"))
	require.Equal(t, node, read("node1-tls", "node.pem"))
	require.NotEqual(t, shop, read("shop-tls", "shop.pem"))
	require.NoFileExists(t, filepath.Join(c.volume("client-tls"), "gossip.key"))
}
