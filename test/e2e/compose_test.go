package e2e_test

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"debug/elf"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/test/harness"
)

// The test starts the containers of deploy/docker as docs/ops/docker.md describes, with a naive client that
// makes constant load. It cuts networks, kills containers alone and all at once, and restarts everything. Then
// it counts each record, turns Kafka on, and upgrades.
//
//docs:run docs/ops/docker.md docker, docker trouble, docker sidecar, docker upgrade
func TestSystemPackagedCompose(t *testing.T) {
	suite.Join(t, "packages")
	t.Parallel()
	c := newCompose(t)
	c.runDocBlocks("docker")
	c.checkImage()
	c.checkConfinement()
	c.awaitHealthy()
	c.awaitRecords(300)

	// The published port shows only the gateway's health and metrics, as docs/ops/docker.md says.
	c.requireStatus("/readyz", http.StatusOK)
	c.requireStatus("/metrics", http.StatusOK)
	c.requireStatus("/", http.StatusForbidden)
	c.requireStatus("/api/status", http.StatusForbidden)

	// The gateway also serves other clients that have a certificate.
	_, err := logv1.NewLogClient(c.gateway()).GetOffsets(c.ctx, &logv1.GetOffsetsRequest{})
	require.NoError(t, err)

	c.checkSidecar()

	leader := c.leader()
	c.docker("network", "disconnect", c.project+"_cluster", c.container(leader))
	c.awaitRecords(300)
	c.awaitLeader(leader, false)
	c.docker("network", "connect", "--alias", leader, c.project+"_cluster", c.container(leader))
	c.awaitHealthy()

	leader = c.leader()
	c.docker("kill", "--signal", "KILL", c.container(leader))
	c.awaitRecords(300)
	c.awaitLeader(leader, false)
	c.docker("start", c.container(leader))
	c.awaitHealthy()

	// The client notices this kill, and has to repeat its calls in progress.
	c.docker("kill", "--signal", "KILL", c.container("gateway"))
	c.docker("start", c.container("gateway"))
	c.awaitRecords(300)

	all := []string{"kill", "--signal", "KILL"}
	for _, node := range composeNodes {
		all = append(all, c.container(node))
	}
	c.docker(all...)
	c.docker(append([]string{"start"}, all[3:]...)...)
	c.awaitRecords(300)
	c.runDocBlocks("docker trouble")
	c.awaitRecords(300)
	c.docker(append([]string{"restart", "--time", "45", c.container("gateway")}, all[3:]...)...)
	c.awaitHealthy()
	c.awaitRecords(300)

	// The clients print their counts, and fail if they do not match what they wrote.
	c.docker("stop", "--time", "45", c.container("shop"))
	require.Equal(t, "0", c.docker("inspect", "--format", "{{.State.ExitCode}}", c.container("shop")), c.lastCount("shop"))
	c.docker("stop", "--time", "45", c.container("demo"))
	require.Equal(t, "exited 0", c.docker("inspect", "--format", "{{.State.Status}} {{.State.ExitCode}}", c.container("demo")), c.lastCount("demo"))
	last := regexp.MustCompile(`^acked (\d+)  read (\d+)  .*  lost 0  twice 0  out of turn 0$`).FindStringSubmatch(c.lastCount("demo"))
	require.NotNil(t, last, c.lastCount("demo"))
	acked, err := strconv.Atoi(last[1])
	require.NoError(t, err)
	require.Equal(t, last[1], last[2])
	t.Log(c.lastCount("demo"))

	// The test counts too, on every node.
	var want string
	for _, node := range composeNodes {
		got := c.operator("logd", "consume", "-address", node+":8400", "-offsets")
		if want == "" {
			want = got
			require.Equal(t, acked, countDemo(t, got))
		}
		require.True(t, got == want, "the logs of %s and %s differ", node, composeNodes[0])
	}

	c.checkChanges()

	servers := append([]string{"gateway", "shop-sidecar"}, composeNodes...)
	stop := []string{"stop", "--time", "45"}
	for _, service := range servers {
		stop = append(stop, c.container(service))
	}
	c.docker(stop...)
	for _, service := range servers {
		state := c.docker("inspect", "--format", "{{.State.Status}} {{.State.ExitCode}}", c.container(service))
		require.Equal(t, "exited 0", state, "%s after SIGTERM", service)
	}
}

// checkSidecar checks that the program and its sidecar find each other after either has restarted.
func (c *compose) checkSidecar() {
	c.t.Helper()
	c.awaitRecordsOf("shop", 20)
	c.runDocBlocks("docker sidecar")
	c.awaitRecordsOf("shop", 20)
	for _, service := range []string{"shop", "shop-sidecar"} {
		c.docker("kill", "--signal", "KILL", c.container(service))
		c.docker("start", c.container(service))
		c.awaitRecordsOf("shop", 20)
	}
}

// checkChanges checks that turning Kafka on replaces no node, and that an upgrade replaces each.
func (c *compose) checkChanges() {
	c.t.Helper()
	before := map[string]string{"gateway": c.container("gateway")}
	for _, node := range composeNodes {
		before[node] = c.container(node)
	}
	replaceInFile(c.t, filepath.Join(c.dir, ".env"), "#COMPOSE_FILE", "COMPOSE_FILE")
	// The gateway advertises Kafka's port, so Docker cannot choose it.
	c.env = append(c.env, fmt.Sprint("LOGD_KAFKA_PORT=", testutil.Ports(c.t)))
	c.run("./up")
	clear(c.ids)
	require.NotEqual(c.t, before["gateway"], c.container("gateway"))
	for _, node := range composeNodes {
		require.Equal(c.t, before[node], c.container(node), node)
	}
	c.runDocBlocks("docker upgrade")
	clear(c.ids)
	for _, node := range composeNodes {
		require.NotEqual(c.t, before[node], c.container(node), node)
	}
	c.awaitHealthy()
	c.awaitRecords(300)
	c.awaitRecordsOf("shop", 20)
}

// countDemo counts the records of the demo's client, each of which must be there
// once, in the order of its producer, in a log without holes.
func countDemo(t *testing.T, lines string) (n int) {
	t.Helper()
	next := make(map[string]int) // by run and producer
	for at, line := range strings.Split(strings.TrimSuffix(lines, "\n"), "\n") {
		offset, value, ok := strings.Cut(line, "\t")
		require.True(t, ok, line)
		require.Equal(t, strconv.Itoa(at), offset)
		if value == "hello" { // the record that the document produces
			continue
		}
		i := strings.LastIndexByte(value, ' ')
		require.Positive(t, i, line)
		require.Equal(t, strconv.Itoa(next[value[:i]]), value[i+1:], line)
		next[value[:i]]++
		n++
	}
	return n
}

var composeNodes = []string{"node1", "node2", "node3"}

// checkImage checks that the image contains our programs and nothing else.
func (c *compose) checkImage() {
	c.t.Helper()
	var config struct {
		User   string
		Env    []string
		Labels map[string]string
	}
	require.NoError(c.t, json.Unmarshal([]byte(c.docker("inspect", "--format", "{{json .Config}}", c.project+":test")), &config))
	require.Equal(c.t, "65532:65532", config.User)
	require.Equal(c.t, []string{"PATH=/usr/local/bin"}, config.Env)
	for _, label := range []string{"title", "description", "source", "licenses", "version", "revision"} {
		require.NotEmpty(c.t, config.Labels["org.opencontainers.image."+label], label)
	}
	key, err := os.ReadFile(filepath.Join(c.dir, "secrets", "gossip.key"))
	require.NoError(c.t, err)
	history := c.docker("history", "--no-trunc", c.project+":test")
	require.NotContains(c.t, history, strings.TrimSpace(string(key)))
	require.NotContains(c.t, history, "PRIVATE")

	id := c.docker("create", c.project+":test")
	defer c.docker("rm", id)
	owners := make(map[string]int)
	// The files that docker adds to a container are empty.
	c.untar([]string{"docker", "export", id}, func(h *tar.Header, content []byte) {
		if h.Size > 0 || strings.HasPrefix(h.Name, "var/lib/logd") || strings.HasPrefix(h.Name, "etc/logd") {
			owners[strings.TrimSuffix(h.Name, "/")] = h.Uid
		}
		if !strings.HasPrefix(h.Name, "usr/local/bin/") || h.Size == 0 {
			return
		}
		program, err := elf.NewFile(bytes.NewReader(content))
		require.NoError(c.t, err)
		for _, p := range program.Progs {
			require.NotEqual(c.t, elf.PT_INTERP, p.Type, "%s is not static", h.Name)
		}
	})
	require.Equal(c.t, map[string]int{
		"usr/local/bin/logd": 0, "usr/local/bin/logproxy": 0,
		"etc/logd": 0, "etc/logd/tls": 65532, "etc/logd/tls/README": 65532,
		"var/lib/logd": 65532, "var/lib/logd/README": 65532,
	}, owners)
}

// untar reads the archive that a command writes.
func (c *compose) untar(argv []string, f func(h *tar.Header, content []byte)) {
	c.t.Helper()
	r := tar.NewReader(strings.NewReader(c.run(argv...)))
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		require.NoError(c.t, err)
		content, err := io.ReadAll(r)
		require.NoError(c.t, err)
		f(h, content)
	}
}

// checkConfinement checks the containers' privileges, as the kernel reports them where possible, and their settings.
func (c *compose) checkConfinement() {
	c.t.Helper()
	secrets := map[string][]string{
		"node1": {"ca.pem", "gossip.key", "node-key.pem", "node.pem"}, "gateway": {"ca.pem", "gateway-key.pem", "gateway.pem", "gossip.key"},
		"demo": {"ca.pem", "client-key.pem", "client.pem"}, "shop-sidecar": {"ca.pem", "gossip.key", "shop-key.pem", "shop.pem"},
	}
	networks := map[string][]string{"gateway": {"clients", "cluster"}, "demo": {"clients"}, "shop": nil, "shop-sidecar": nil}
	for _, service := range append([]string{"gateway", "demo", "shop", "shop-sidecar"}, composeNodes...) {
		var inspected struct {
			State      struct{ Pid int }
			Config     struct{ Env []string }
			HostConfig struct {
				ReadonlyRootfs, Privileged bool
				CapDrop, SecurityOpt       []string
			}
			NetworkSettings struct{ Networks map[string]any }
		}
		require.NoError(c.t, json.Unmarshal([]byte(c.docker("inspect", "--format", "{{json .}}", c.container(service))), &inspected))
		require.True(c.t, inspected.HostConfig.ReadonlyRootfs, service)
		require.Equal(c.t, []string{"ALL"}, inspected.HostConfig.CapDrop, service)
		require.Contains(c.t, inspected.HostConfig.SecurityOpt, "no-new-privileges:true", service)
		for _, env := range inspected.Config.Env {
			require.NotContains(c.t, env, "GOSSIP_KEY=", service)
		}
		var gotNetworks []string
		for name := range inspected.NetworkSettings.Networks {
			gotNetworks = append(gotNetworks, strings.TrimPrefix(name, c.project+"_"))
		}
		slices.Sort(gotNetworks)
		if want, ok := networks[service]; ok {
			require.Equal(c.t, want, gotNetworks, service)
		} else {
			require.Equal(c.t, []string{"cluster"}, gotNetworks, service)
		}
		if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", inspected.State.Pid)); err == nil && os.Getenv("DOCKER_HOST") == "" {
			require.Regexp(c.t, `(?s)\nUid:\s65532\s65532\s65532\s65532\n.*\nCapPrm:\s0+\nCapEff:\s0+\nCapBnd:\s0+\n.*\nNoNewPrivs:\s1\n`, string(status), service)
		}
		if want := secrets[service]; want != nil {
			var gotSecrets []string
			c.untar([]string{"docker", "cp", c.container(service) + ":/etc/logd/tls/.", "-"}, func(h *tar.Header, _ []byte) {
				if name := filepath.Base(h.Name); h.Typeflag == tar.TypeReg && name != "README" {
					require.Equal(c.t, 65532, h.Uid, name)
					gotSecrets = append(gotSecrets, name)
				}
			})
			slices.Sort(gotSecrets)
			require.Equal(c.t, want, gotSecrets, service)
		}
	}
	require.Equal(c.t, "true", c.docker("network", "inspect", "--format", "{{.Internal}}", c.project+"_cluster"))
}

// lastCount returns the last count that the client in a service wrote, or "" before the first.
func (c *compose) lastCount(service string) (count string) {
	c.t.Helper()
	for line := range strings.SplitSeq(c.docker("logs", "--tail", "50", c.container(service)), "\n") {
		if strings.HasPrefix(line, "acked ") {
			count = line
		}
	}
	return count
}

// awaitRecords waits until n more records of the gateway's client are acknowledged, and read.
func (c *compose) awaitRecords(n int) {
	c.t.Helper()
	c.awaitRecordsOf("demo", n)
}

// awaitRecordsOf waits until n more records of the client in a service are acknowledged, and read.
func (c *compose) awaitRecordsOf(service string, n int) {
	c.t.Helper()
	count := regexp.MustCompile(`(?m)^acked (\d+)  read (\d+)  `)
	read := func() int {
		m := count.FindStringSubmatch(c.lastCount(service))
		if m == nil {
			return 0
		}
		acked, _ := strconv.Atoi(m[1])
		read, _ := strconv.Atoi(m[2])
		return min(acked, read)
	}
	from := read()
	c.until(fmt.Sprintf("%s has %d more records", service, n), func() error {
		at := read()
		from = min(from, at) // a restarted client counts from 0
		if at < from+n {
			return fmt.Errorf("it went from %d to %d records", from, at)
		}
		return nil
	})
}

// awaitHealthy waits until docker reports both proxies and all nodes as healthy.
func (c *compose) awaitHealthy() {
	c.t.Helper()
	for _, service := range append([]string{"gateway", "shop-sidecar"}, composeNodes...) {
		c.until(service+" to be healthy", func() error {
			if state := c.docker("inspect", "--format", "{{.State.Health.Status}}", c.container(service)); state != "healthy" {
				return fmt.Errorf("%s is %s", service, state)
			}
			return nil
		})
	}
}

// awaitLeader waits until there is a leader. wantNode says whether it must be the given node or another one.
func (c *compose) awaitLeader(node string, wantNode bool) {
	c.t.Helper()
	c.until("another leader", func() error {
		if leader := c.leader(); (leader == node) != wantNode || leader == "" {
			return fmt.Errorf("%q leads", leader)
		}
		return nil
	})
}

// runDocBlocks runs the blocks of docs/ops/docker.md that are marked `sh <place>`. It substitutes this project's
// network name and the Compose command that is installed.
func (c *compose) runDocBlocks(marker string) {
	c.t.Helper()
	text, err := os.ReadFile(filepath.Join(repo, "docs", "ops", "docker.md"))
	require.NoError(c.t, err)
	blocks := regexp.MustCompile("(?ms)^```sh "+marker+"$\n(.*?)^```$").FindAllSubmatch(text, -1)
	require.NotEmpty(c.t, blocks, marker)
	for _, block := range blocks {
		script := strings.ReplaceAll(string(block[1]), "logd_cluster", c.project+"_cluster")
		if c.command[0] != "docker-compose" {
			script = strings.ReplaceAll(script, "docker-compose", strings.Join(c.command, " "))
		}
		c.run("sh", "-euc", script)
	}
}

// compose is a docker-compose project with its own name, images and copy of deploy/docker, so that it does not
// collide with another.
type compose struct {
	t       *testing.T
	ctx     context.Context
	dir     string // deploy/docker
	project string
	env     []string
	command []string          // docker-compose
	ids     map[string]string // container ids by service, cached when first looked up
}

func newCompose(t *testing.T) *compose {
	t.Helper()
	testutil.NeedDocker(t)
	ctx, cancel := context.WithTimeoutCause(t.Context(), 15*time.Minute, errors.New("the test took too long"))
	t.Cleanup(cancel)
	command := []string{"docker-compose"}
	if _, err := exec.LookPath(command[0]); err != nil {
		command = []string{"docker", "compose"}
	}
	checkout, err := filepath.Abs(repo)
	require.NoError(t, err)
	root := t.TempDir()
	dir := filepath.Join(root, "deploy", "docker")
	require.NoError(t, os.CopyFS(dir, os.DirFS(filepath.Join(repo, "deploy", "docker"))))
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "secrets"))) // drop any secrets copied from a developer's checkout
	require.NoError(t, os.Symlink(filepath.Join(checkout, "bin"), filepath.Join(root, "bin")))
	// The images are built only from the checkout, without the network.
	make := filepath.Join(root, "make")
	require.NoError(t, os.WriteFile(make, fmt.Appendf(nil, "#!/bin/sh\nshift 2\nexec make -C '%s' IMAGE_FLAGS=--network=none \"$@\"\n", checkout), 0o700))

	var raw [4]byte
	_, err = rand.Read(raw[:])
	require.NoError(t, err)
	project := "logd-test-" + hex.EncodeToString(raw[:])
	// The project's name must reach the guide's commands as it does in a fresh shell: through the file alone.
	dotEnv := filepath.Join(dir, ".env")
	settings := testutil.ReadFile(t, dotEnv)
	require.Contains(t, settings, "\nCOMPOSE_PROJECT_NAME=logd\n")
	require.NoError(t, os.WriteFile(dotEnv, []byte(strings.Replace(settings, "=logd\n", "="+project+"\n", 1)), 0o600))
	environ := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "COMPOSE_") })
	c := &compose{
		t: t, ctx: ctx, dir: dir, project: project, command: command, ids: map[string]string{},
		env: append(environ,
			"COMPOSE="+strings.Join(command, " "),
			"LOGD_IMAGE="+project+":test", "LOGD_CLIENT_IMAGE="+project+"-client:test",
			"LOGD_PAUSE_IMAGE="+project+"-pause:test",
			"LOGD_GATEWAY_PORT=", "LOGD_GATEWAY_ADMIN_PORT=",
			"MAKE="+make,
		),
	}
	t.Cleanup(func() { c.remove() })
	c.buildPauseImage()
	return c
}

// buildPauseImage builds an idle image in place of Kubernetes' pause, so that the test needs no registry.
func (c *compose) buildPauseImage() {
	c.t.Helper()
	dir := c.t.TempDir()
	for name, text := range map[string]string{
		"pause.go":   "package main\nimport \"time\"\nfunc main() { for { time.Sleep(time.Hour) } }\n",
		"Dockerfile": "FROM scratch\nCOPY pause /pause\nUSER 65535:65535\nENTRYPOINT [\"/pause\"]\n",
	} {
		require.NoError(c.t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	c.run("env", "CGO_ENABLED=0", "GOOS=linux", "go", "build", "-C", dir, "pause.go")
	c.docker("build", "--network=none", "--tag", c.project+"-pause:test", dir)
}

// remove removes everything that the project made, and fails if something is left.
func (c *compose) remove() {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute) // the test's context has ended
	defer cancel()
	c.ctx = ctx
	if c.t.Failed() {
		c.t.Logf("the end of the logs:\n%s", c.compose("logs", "--no-color", "--tail", "60"))
	}
	c.compose("down", "--volumes", "--remove-orphans", "--timeout", "1")
	images := []string{c.project + ":test", c.project + "-client:test", c.project + "-pause:test"}
	for _, image := range images {
		if c.docker("images", "--quiet", image) != "" {
			c.docker("rmi", "--force", image)
		}
	}
	label := "label=com.docker.compose.project=" + c.project
	require.Empty(c.t, c.docker("ps", "--all", "--quiet", "--filter", label), "containers are left")
	require.Empty(c.t, c.docker("network", "ls", "--quiet", "--filter", label), "networks are left")
	require.Empty(c.t, c.docker("volume", "ls", "--quiet", "--filter", label), "volumes are left")
	for _, image := range images {
		require.Empty(c.t, c.docker("images", "--quiet", image), "the image is left")
	}
}

// run runs a command that must succeed, and returns its standard output.
func (c *compose) run(argv ...string) string {
	c.t.Helper()
	cmd := exec.CommandContext(c.ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = c.dir, c.env
	return testutil.Output(c.t, cmd)
}

func (c *compose) docker(args ...string) string {
	c.t.Helper()
	return strings.TrimSpace(c.run(append([]string{"docker"}, args...)...))
}

func (c *compose) compose(args ...string) string {
	c.t.Helper()
	return c.run(append(append([]string(nil), c.command...), args...)...)
}

// operator runs a command of ours in a container of its own, beside the nodes.
func (c *compose) operator(argv ...string) string {
	c.t.Helper()
	return c.compose(append([]string{"run", "--rm", "-T", "operator"}, argv...)...)
}

// exec runs a command of ours in a service's container.
func (c *compose) exec(service string, argv ...string) string {
	c.t.Helper()
	return c.docker(append([]string{"exec", c.container(service)}, argv...)...)
}

// container returns the id of a service's container. The id stays the same until the container is recreated.
func (c *compose) container(service string) string {
	c.t.Helper()
	if id := c.ids[service]; id != "" {
		return id
	}
	id := c.docker("ps", "--all", "--quiet", "--filter", "label=com.docker.compose.project="+c.project,
		"--filter", "label=com.docker.compose.oneoff=False", "--filter", "label=com.docker.compose.service="+service)
	require.NotEmpty(c.t, id, service)
	c.ids[service] = id
	return id
}

// gateway connects to the gateway like any program with a certificate.
func (c *compose) gateway() *grpc.ClientConn {
	c.t.Helper()
	file := func(name string) string { return filepath.Join(c.dir, "secrets", name) }
	conf := tlstest.Trusting(c.t, file("ca.pem"))
	conf.Certificates = []tls.Certificate{tlstest.KeyPair(c.t, tlsconf.Files{Cert: file("client.pem"), Key: file("client-key.pem")})}
	return testutil.Dial(c.t, c.docker("port", c.container("gateway"), "8410/tcp"), credentials.NewTLS(conf))
}

// requireStatus requests path from the gateway's published admin port, and requires the given HTTP status.
func (c *compose) requireStatus(path string, want int) {
	c.t.Helper()
	page := testutil.Get(c.ctx, c.t, "http://"+c.docker("port", c.container("gateway"), "8412/tcp")+path)
	require.Equal(c.t, want, page.Code, path)
}

// leader returns the service that leads, as the gateway sees it, or "" if none does.
func (c *compose) leader() string {
	c.t.Helper()
	var st struct {
		LeaderID string `json:"leader_id"`
	}
	require.NoError(c.t, json.Unmarshal([]byte(c.exec("gateway", "logproxy", "status", "-format", "json")), &st))
	name, _, _ := strings.Cut(st.LeaderID, ".")
	return name
}

func (c *compose) until(what string, ok func() error) {
	c.t.Helper()
	require.NoError(c.t, harness.Within(c.ctx, waitTimeout, what, ok))
}
