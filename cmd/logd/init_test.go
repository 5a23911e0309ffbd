package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/cmd/internal/provision"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/cli/clitest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/portblock"
	"github.com/logd-io/logd/pkg/agent"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// initIn runs init for a folder, and returns its result.
func initIn(t *testing.T, dir string, args ...string) (made provision.Result) {
	t.Helper()
	got := logd(t, "", append([]string{"init", "-format", "json", "-out", dir}, args...)...)
	require.Equal(t, 0, got.code, got.stderr)
	require.NoError(t, json.Unmarshal([]byte(got.stdout), &made), got.stdout)
	return made
}

const planFile = "cluster.json"

// readTree is readFiles without data directories and without the plan, which each run writes.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	return clitest.ReadFiles(t, dir, func(path string) bool { return filepath.Base(path) == planFile || strings.Contains(path, "-data/") })
}

// processStops holds a function that stops each process, by the name of its machine.
type processStops map[string]func()

// start runs a command that init has printed, in this process, and adds the function that stops it to r.
func (r processStops) start(t *testing.T, command string) (admin string) {
	t.Helper()
	words := strings.Fields(command)
	require.Equal(t, []string{"agent", "-config"}, words[1:3])
	var p interface {
		Run(ctx context.Context) error
		Close() error
		AdminAddr() string
	}
	if words[0] == "logproxy" {
		conf, err := config.LoadProxy(config.From{Paths: words[3:]})
		require.NoError(t, err)
		p, err = proxy.Open(conf, proxy.Deps{})
		require.NoError(t, err)
	} else {
		conf, err := config.LoadNode(config.From{Paths: words[3:], Environ: []string{"LOGD_RAFT_HEARTBEAT_TIMEOUT=1s"}})
		require.NoError(t, err)
		require.Empty(t, agent.PolicyWarnings(conf))
		p, err = agent.Open(conf, agent.Deps{})
		require.NoError(t, err)
	}
	stop := testutil.Start(context.Background(), p.Run)
	name := filepath.Base(filepath.Dir(filepath.Dir(words[3])))
	r[name] = func() {
		require.NoError(t, stop())
		require.NoError(t, p.Close())
		delete(r, name)
	}
	t.Cleanup(func() {
		if stop := r[name]; stop != nil {
			stop()
		}
	})
	return p.AdminAddr()
}

// waitReady waits until a process can serve.
func waitReady(t *testing.T, admin string) {
	t.Helper()
	a, err := cli.NewAdmin(admin)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	require.NoError(t, a.WaitReady(ctx))
}

// waitReadyNodes waits until the check command that init has printed shows the given number of ready nodes.
func waitReadyNodes(t *testing.T, made provision.Result, nodes int) (args []string) {
	t.Helper()
	for _, step := range made.Steps {
		if strings.HasPrefix(step.What, "Check that") {
			args = strings.Fields(step.Commands[0])[1:]
		}
	}
	require.NotEmpty(t, args)
	var got result
	require.Eventually(t, func() bool {
		got = logd(t, "", append(args, "-format", "json")...)
		return strings.Count(got.stdout, `"ready": true`) == nodes
	}, testTimeout, 50*time.Millisecond, "%v", &got)
	return args
}

// localMachine is a machine for logd init -in-place, with ports of the test's own.
type localMachine struct {
	addr    string // for -nodes or -proxies; a node listens there
	sidecar string // where its proxy listens for clients
}

func newLocalMachine(t *testing.T) localMachine {
	first := testutil.Ports(t)
	return localMachine{addr: portblock.Addr(first), sidecar: portblock.Addr(first + 10)}
}

// Each process has its own terminal, which need not be in the directory where init ran.
func TestInitInPlacePrintsAbsolutePaths(t *testing.T) {
	t.Chdir(t.TempDir())
	cwd, err := os.Getwd()
	require.NoError(t, err)
	made := initIn(t, "local", "-in-place", "-nodes", "127.0.0.1:7000", "-proxies", "127.0.0.1:7020")
	require.Equal(t, []string{
		"logd agent -config " + cwd + "/local/node1/logd/logd.hcl", "logproxy agent -config " + cwd + "/local/proxy1/logproxy/logproxy.hcl",
	}, made.Steps[0].Commands)
	require.Contains(t, made.Steps[1].Commands[0], " -cert "+cwd+"/local/admin/admin.pem")
	require.Contains(t, initIn(t, "others", "-nodes", "a.example.net").Steps[0].Commands[0], "scp -r others/", "without -in-place, the paths are relative to the directory where init ran")
}

func TestInitMakesAClusterThatRunsAndGrows(t *testing.T) {
	t.Parallel()
	dir, r := filepath.Join(t.TempDir(), "cluster"), processStops{}
	nodes, app := []string{testutil.UnusedAddr(t), testutil.UnusedAddr(t), testutil.UnusedAddr(t)}, newLocalMachine(t)
	made := initIn(t, dir, "-in-place", "-nodes", strings.Join(nodes, ","), "-proxies", app.addr)
	require.Empty(t, made.Warnings)
	require.Len(t, made.Steps[0].Commands, 4)
	for _, command := range made.Steps[0].Commands {
		r.start(t, command)
	}
	waitReadyNodes(t, made, 3)
	sidecar := app.sidecar
	require.Eventually(t, func() bool { return logd(t, "hello\n", "produce", "-address", sidecar).code == 0 }, testTimeout, 50*time.Millisecond)
	require.Equal(t, result{0, "hello\n", ""}, logd(t, "", "consume", "-address", sidecar, "-n", "1"))

	before := readTree(t, dir)
	made = initIn(t, dir, "-nodes", testutil.UnusedAddr(t))
	require.Equal(t, []string{"node4/logd"}, made.Made)
	require.Equal(t, []string{"4 nodes are no safer than 3: take an odd number"}, made.Warnings)
	after := readTree(t, dir)
	for path, text := range before {
		require.Equal(t, text, after[path], path)
	}
	require.Len(t, made.Steps[0].Commands, 1)
	waitReady(t, r.start(t, made.Steps[0].Commands[0]))
	waitReadyNodes(t, made, 4)
}

func TestInitOneMachineGrows(t *testing.T) {
	dir, r := filepath.Join(t.TempDir(), "cluster"), processStops{}
	first := testutil.UnusedAddr(t)
	made := initIn(t, dir, "-in-place", "-nodes", first)
	startFirstNode := made.Steps[0].Commands[0]
	r.start(t, startFirstNode)
	args := waitReadyNodes(t, made, 1)
	got := logd(t, "hello\n", append([]string{"produce"}, args[1:]...)...)
	require.Equal(t, 0, got.code, got.stderr)

	second := testutil.UnusedAddr(t)
	made = initIn(t, dir, "-nodes", second+","+testutil.UnusedAddr(t))
	require.Equal(t, []string{"node2/logd", "node3/logd", "node1/logd.hcl.new"}, made.Made)
	for _, command := range made.Steps[0].Commands {
		waitReady(t, r.start(t, command))
	}
	args = waitReadyNodes(t, made, 3)
	require.Eventually(t, func() bool {
		got = logd(t, "", append([]string{"operator", "autopilot", "state"}, args[1:]...)...)
		return strings.Contains(got.stdout, "Failure tolerance: 1\n")
	}, testTimeout, 50*time.Millisecond)

	// The first node loses its disk. With its new configuration, it joins the others.
	copied := strings.Fields(made.Steps[1].Commands[0])
	require.Equal(t, "cp", copied[0])
	require.Equal(t, made.Steps[1], initIn(t, dir).Steps[1], "an operator who copies all files again needs this step too")
	text, err := os.ReadFile(copied[1])
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(copied[2], text, 0o600))
	r["node1"]()
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "node1", "logd-data")))
	args[2] = second
	got = logd(t, "", append([]string{"operator", "raft", "list-peers", "-format", "json"}, args[1:]...)...)
	var peers []struct {
		ID string `json:"id"`
	}
	require.NoError(t, json.Unmarshal([]byte(got.stdout), &peers), got.stderr)
	for _, p := range peers {
		if strings.HasPrefix(p.ID, "node1.") {
			require.Eventually(t, func() bool {
				return logd(t, "", append([]string{"operator", "raft", "remove-peer", p.ID}, args[1:]...)...).code == 0
			}, testTimeout, 50*time.Millisecond)
		}
	}
	waitReady(t, r.start(t, startFirstNode))
	args[2] = first
	require.Equal(t, result{0, "hello\n", ""}, logd(t, "", append([]string{"consume", "-n", "1"}, args[1:]...)...))
}

// A proxy finds the node on its own machine, which may be the only one.
func TestInitPutsANodeAndAProxyOnOneMachine(t *testing.T) {
	dir := t.TempDir()
	made := initIn(t, dir, "-nodes", "a.example.net", "-proxies", "a.example.net")
	files := readTree(t, dir)
	require.Contains(t, files["a/logproxy/logproxy.hcl"], `retry_join = ["a.example.net:8401"]`)
	require.NotContains(t, files["a/logd/logd.hcl"], "retry_join")
	var commands []string
	for _, step := range made.Steps {
		commands = append(commands, step.Commands...)
	}
	require.Contains(t, commands, "echo hello | logd produce")
	made = initIn(t, t.TempDir(), "-in-place", "-nodes", "127.0.0.1:7300", "-proxies", "127.0.0.1:7300")
	require.Contains(t, made.Steps[2].Commands, "logd consume -address 127.0.0.1:7310")
}

// init makes new admin certificates if the old ones were removed.
func TestInitRecreatesTheAdminCertificate(t *testing.T) {
	dir := t.TempDir()
	initIn(t, dir, "-nodes", "a.example.net")
	before := readTree(t, dir)
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "admin")))
	require.Equal(t, []string{"admin"}, initIn(t, dir).Made)
	after := readTree(t, dir)
	require.NotEqual(t, before["admin/admin.pem"], after["admin/admin.pem"])
	require.Equal(t, before["admin/ca.pem"], after["admin/ca.pem"])
}

func TestInitNeedsTheCAsKeyToAddMachines(t *testing.T) {
	dir := t.TempDir()
	initIn(t, dir, "-nodes", "a.example.net")
	key, elsewhere := filepath.Join(dir, "ca/ca-key.pem"), filepath.Join(t.TempDir(), "key.pem")
	require.NoError(t, os.Rename(key, elsewhere))
	before := readTree(t, dir)
	plan, err := os.ReadFile(filepath.Join(dir, planFile))
	require.NoError(t, err)
	for wantErr, args := range map[string][]string{
		"need the CA's key: copy it to " + key: nil,
		"is not the key of":                    {"-ca-key", filepath.Join(dir, "admin/admin-key.pem")},
	} {
		got := logd(t, "", append([]string{"init", "-out", dir, "-nodes", "b.example.net"}, args...)...)
		require.Equal(t, 1, got.code)
		require.Contains(t, got.stderr, "nothing was changed: ")
		require.Contains(t, got.stderr, wantErr)
		require.Equal(t, before, readTree(t, dir))
		now, err := os.ReadFile(filepath.Join(dir, planFile))
		require.NoError(t, err)
		require.Equal(t, string(plan), string(now))
	}
	require.Empty(t, initIn(t, dir, "-nodes", "a.example.net").Made)
	require.Contains(t, initIn(t, dir, "-nodes", "b.example.net", "-ca-key", elsewhere).Made, "b/logd")

	// The user asks for new certificates by removing the old ones.
	before = readTree(t, dir)
	require.NoError(t, os.RemoveAll(filepath.Join(dir, "a/logd/tls")))
	require.Equal(t, []string{"a/logd/tls"}, initIn(t, dir, "-nodes", "a.example.net", "-ca-key", elsewhere).Made)
	after := readTree(t, dir)
	require.Len(t, after, len(before))
	for path, text := range before {
		require.Equal(t, filepath.Base(path) == "a.pem" || filepath.Base(path) == "a-key.pem", text != after[path], path)
	}
}

func TestInitNamesMachines(t *testing.T) {
	dir := t.TempDir()
	made := initIn(t, dir, "-cluster", "example", "-nodes", "n.eu.example.net,n.us.example.net,admin.example.net", "-proxies", "n.eu.example.net,10.0.0.9")
	var names []string
	for _, m := range made.Machines {
		names = append(names, m.Name)
	}
	require.Equal(t, []string{"n", "n-us", "admin-example", "proxy1"}, names)
	require.Equal(t, "logd", made.DNSName, "the nodes share no domain")
	require.Equal(t, []string{
		"scp -r " + dir + "/n/logd root@n.eu.example.net:/etc/",
		"ssh root@n.eu.example.net 'chown -R root:logd /etc/logd && chmod -R g=rX /etc/logd && systemctl enable --now logd'",
		"scp -r " + dir + "/n/logproxy root@n.eu.example.net:/etc/",
	}, made.Steps[0].Commands[:3])

	pair, err := tls.LoadX509KeyPair(dir+"/n-us/logd/tls/n-us.pem", dir+"/n-us/logd/tls/n-us-key.pem")
	require.NoError(t, err)
	require.Equal(t, []string{"n.us.example.net", "logd"}, pair.Leaf.DNSNames)
	id, err := tlsconf.IdentityOf(pair.Leaf)
	require.NoError(t, err)
	require.Equal(t, tlsconf.Identity{Cluster: "example", Role: tlsconf.RoleStorage, Name: "n-us"}, id)
	for path, text := range readTree(t, dir) {
		if strings.HasSuffix(path, ".key") || strings.HasSuffix(path, "-key.pem") {
			require.True(t, strings.HasPrefix(text, "-rw------- "), path)
		}
	}
	for _, folder := range []string{"ca", "admin", "n", "n/logd", "n/logd/tls"} {
		info, err := os.Stat(filepath.Join(dir, folder))
		require.NoError(t, err)
		require.Equal(t, fs.FileMode(0o700), info.Mode().Perm(), folder)
	}
}

func TestInitRefusesInvalidFlags(t *testing.T) {
	for _, tc := range []struct{ nodes, wantErr string }{
		{"", "-nodes is required"},
		{"a b", `"a b" is not a DNS name`},
		{"https://a.example.net", `"https://a.example.net": write a name or an IP address, without a scheme`},
		{"a.example.net,A.example.net.", `"A.example.net." appears twice`},
		{"a:1,a:50", "a has ports from 1 and from 50"},
		{"a:65530", "1 to 65523"},
		{"10.0.0", `"10.0.0" is neither`},
		{"*.example.net", `"*.example.net" is neither`},
		{"0.0.0.0", `"0.0.0.0" cannot be reached`},
		{"localhost", "-in-place"},
	} {
		dir := filepath.Join(t.TempDir(), "cluster")
		got := logd(t, "", "init", "-out", dir, "-nodes", tc.nodes)
		require.Equal(t, 2, got.code, tc.nodes)
		require.Contains(t, got.stderr, tc.wantErr)
		require.NoDirExists(t, dir)
	}
	for _, args := range [][]string{
		{"-nodes", "127.0.0.1:7200,127.0.0.1:7202"}, {"-nodes", "127.0.0.1:7200,127.0.0.1:7210", "-proxies", "127.0.0.1:7200"},
	} {
		got := logd(t, "", append([]string{"init", "-in-place", "-out", t.TempDir() + "/cluster"}, args...)...)
		require.Equal(t, 2, got.code)
		require.Contains(t, got.stderr, "would both have port 72")
	}
	dir := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(dir, "ca"), 0o700))
	require.Contains(t, logd(t, "", "init", "-out", dir, "-nodes", "a").stderr, "choose another directory")
	dir = t.TempDir()
	initIn(t, dir, "-nodes", "a")
	require.Contains(t, logd(t, "", "init", "-out", dir, "-cluster", "other").stderr, "has logd, which cannot change")
}

func TestInitGivesAnApplicationOnePrincipalThatNoOtherCanUse(t *testing.T) {
	dir, r := filepath.Join(t.TempDir(), "cluster"), processStops{}
	waitReady(t, r.start(t, initIn(t, dir, "-in-place", "-nodes", testutil.UnusedAddr(t)).Steps[0].Commands[0]))
	shop1, shop2, other := newLocalMachine(t), newLocalMachine(t), newLocalMachine(t)
	for _, command := range initIn(t, dir, "-proxies", shop1.addr+","+shop2.addr).Steps[0].Commands {
		waitReady(t, r.start(t, command))
	}
	startOther := initIn(t, dir, "-proxies", other.addr, "-app", "proxy3").Steps[0].Commands[0]
	waitReady(t, r.start(t, startOther))

	var offsets []uint64
	for _, m := range []localMachine{shop1, shop2, other} {
		c, err := client.Dial(m.sidecar, nil)
		require.NoError(t, err)
		ctx := metadata.AppendToOutgoingContext(t.Context(), "logd-request-id", "order-1")
		got, err := logv1.NewLogClient(c.Conn()).Produce(ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("paid")}})
		require.NoError(t, err)
		require.NoError(t, c.Close())
		offsets = append(offsets, got.GetOffset())
	}
	require.Equal(t, []uint64{0, 0, 1}, offsets)

	r["proxy3"]()
	file := filepath.Join(dir, "proxy3/logproxy/logproxy.hcl")
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	testutil.ReplaceFile(t, file, strings.Replace(string(text), `"proxy/proxy3"`, `"proxy/proxy1"`, 1))
	r.start(t, startOther)
	require.Eventually(t, func() bool {
		return strings.Contains(logd(t, "", "consume", "-address", other.sidecar, "-n", "1").stderr, "proxy3 may not impersonate proxy/proxy1")
	}, testTimeout, 50*time.Millisecond)
}

func TestInitNeverSharesOrChangesAPrincipalByAccident(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	initIn(t, dir, "-nodes", "db.example.net", "-proxies", "bank.example.net")
	initIn(t, dir, "-proxies", "web1.example.net", "-app", "shop")
	for args, want := range map[string]string{
		"-app shop":                                                   "-app needs -proxies",
		"-app a/b -proxies web2.example.net":                          "-app: name",
		"-app bank -proxies web2.example.net":                         "would share a principal",
		"-proxies web2.example.net":                                   "say which application runs on web2",
		"-proxies bank.example.net,web1.example.net,web2.example.net": "say which application runs on web2",
		"-app mail -proxies web1.example.net":                         "has a certificate for shop",
	} {
		require.Contains(t, logd(t, "", append([]string{"init", "-out", dir}, strings.Fields(args)...)...).stderr, want)
	}
	require.Equal(t, []string{"shop-example/logproxy"}, initIn(t, dir, "-proxies", "shop.example.net", "-app", "mail").Made)
	initIn(t, dir, "-proxies", "bank.example.net,web2.example.net", "-app", "bank")

	remake := func(path string, args ...string) string {
		require.NoError(t, os.RemoveAll(filepath.Join(dir, path)))
		initIn(t, dir, append(args, "-proxies", "web1.example.net")...)
		return logd(t, "", "tls", "show", filepath.Join(dir, "web1/logproxy/tls/web1.pem")).stdout
	}
	require.Contains(t, remake("web1/logproxy/tls"), "Name: shop\n")
	require.Contains(t, remake("web1/logproxy", "-app", "mail"), "Name: mail\n")
}
