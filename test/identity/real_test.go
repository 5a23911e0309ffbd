package identity_test

import (
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/identity/provider"
)

const root = "../.."

var (
	bin    = flag.String("bin", root+"/bin", "the `folder` with logd and logproxy")
	oldBin = flag.String("old", root+"/bin/old", "the `folder` with the programs of the last release")
)

// site is a node and a gateway, as real programs.
type site struct {
	*harness.Cluster
	t       *testing.T
	gateway *harness.Proxy
	dir     string // of the user's shell
}

// startSite starts a node from the folder nodeBin. The gateway has the listener block, and the policy has the rules.
func startSite(t *testing.T, nodeBin, listener, rules string) *site {
	t.Helper()
	rules = "p, *, *, join\np, admin, *, admin\n" + strings.ReplaceAll(rules, "gateway", "proxy1")
	c, err := harness.New(harness.Options{
		Bin: *bin, Dir: t.TempDir(), Nodes: 1, Heartbeat: time.Second,
		NodeConfig: "topic \"orders\" {\n  append_only = true\n}\n",
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, c.Close())
		for _, p := range c.Processes() {
			if t.Failed() {
				t.Logf("the end of the log of %s:\n%s", p.Name, p.Tail(20))
			}
		}
	})
	node := c.Nodes[0]
	node.Path = filepath.Join(nodeBin, "logd")
	node.Env = append(node.Env, "LOGD_ACL_MODEL="+provider.File(t, provider.Model), "LOGD_ACL_POLICY="+provider.File(t, rules))
	s := &site{Cluster: c, t: t, dir: t.TempDir()}
	s.gateway, err = c.AddProxy("")
	require.NoError(t, err)
	s.gateway.Args = append(s.gateway.Args, "-config", provider.File(t, listener))
	s.gateway.Env = append(s.gateway.Env, "LOGPROXY_LISTENER_ALLOW_PLAINTEXT=true", "LOGPROXY_DATA_DIR="+t.TempDir())
	s.up()
	return s
}

func (s *site) up() {
	s.t.Helper()
	require.NoError(s.t, s.Start())
	testutil.Eventually(s.t, timeout, func() error {
		page, err := testutil.Fetch(s.t.Context(), testutil.OneShot(), "http://"+s.gateway.Admin+"/readyz")
		if err == nil && page.Code != http.StatusOK {
			return fmt.Errorf("the gateway is not ready: %s", page.Body)
		}
		return err
	})
}

// shell returns a command that runs a script of the page against the gateway.
func (s *site) shell(script string, env ...string) *exec.Cmd {
	programs, err := filepath.Abs(*bin)
	require.NoError(s.t, err)
	cmd := exec.CommandContext(s.t.Context(), "bash", "-eo", "pipefail", "-c", strings.ReplaceAll(script, "https://logd.example.net:8410", "http://"+s.gateway.Addr))
	cmd.Dir = s.dir
	path := strings.Join([]string{programs, filepath.Join(provider.Tools(s.t), "conda", "bin"), os.Getenv("PATH")}, ":")
	cmd.Env = append(append(os.Environ(), "PATH="+path, "no_proxy=*", "LOGD_ADDR="+s.gateway.Addr), env...)
	return cmd
}

func (s *site) requirePost(token string, status int, text string) {
	s.t.Helper()
	requirePost(s.t, s.gateway.Addr, "orders", token, status, text)
}

//docs:run docs/ops/identity.md issuer
func TestSystemARealIssuer(t *testing.T) {
	suite.Join(t, "identity")
	for name, nodeBin := range map[string]string{"current nodes": *bin, "nodes of the last release": *oldBin} {
		t.Run(name, func(t *testing.T) {
			issuer := provider.Start(t, time.Hour, "http://127.0.0.1/unused")
			s := startSite(t, nodeBin, issuer.Block(t, root, "hcl issuer"), issuer.Block(t, root, "csv issuer")+"p, app:*, orders, consume\n")
			testutil.Output(t, s.shell(issuer.Block(t, root, "sh issuer")))
			stored := testutil.Output(t, s.shell("logd consume -token-file token -topic orders -format json"))
			require.Len(t, testutil.LinesWith(stored, `"logd-writer"`, `"app:shop"`), 2, stored)

			token := issuer.Token(t, "")
			s.requirePost(unsigned(token), http.StatusUnauthorized, "unsigned")
			s.requirePost(issuer.Token(t, "other"), http.StatusUnauthorized, "for the audience")
			requirePost(t, s.gateway.Addr, "salaries", token, http.StatusForbidden, "app:shop")

			require.NoError(t, issuer.Kill())
			s.requirePost(token, http.StatusOK, "offset")
			require.NoError(t, s.gateway.Kill())
			s.up()
			s.requirePost(token, http.StatusOK, "offset")

			// The issuer returns with another key.
			require.NoError(t, issuer.Start())
			provider.Await(t, issuer.URL)
			renewed := issuer.Token(t, "")
			for status := 0; status != http.StatusOK; time.Sleep(100 * time.Millisecond) {
				status, _ = post(t, s.gateway.Addr, "orders", renewed)
				require.Contains(t, []int{http.StatusOK, http.StatusServiceUnavailable}, status)
			}
			status, _ := post(t, s.gateway.Addr, "orders", token)
			require.NotEqual(t, http.StatusOK, status, "the old key is withdrawn")
		})
	}
}

func TestSystemCommandsOutlastTheirTokens(t *testing.T) {
	suite.Join(t, "identity")
	issuer := provider.Start(t, 8*time.Second, "http://127.0.0.1/unused")
	s := startSite(t, *bin, issuer.Block(t, root, "hcl issuer"), issuer.Block(t, root, "csv issuer")+"p, app:*, orders*, consume\n")
	file := provider.File(t, issuer.Token(t, ""))
	producer := s.shell("exec logd produce -topic orders", "LOGD_TOKEN_FILE="+file)
	input, err := producer.StdinPipe()
	require.NoError(t, err)
	var failures testutil.Log
	producer.Stderr = &failures
	require.NoError(t, producer.Start())
	outputs := map[string]*testutil.Log{}
	for _, command := range []string{
		"consume -topic orders -follow -from earliest", "consume -topic orders -follow -cursor shared",
		"consume -topic orders -follow -cursor own -exclusive",
		"work -topic orders -queue jobs -- awk 1",
	} {
		reader := s.shell("exec logd "+command, "LOGD_TOKEN_FILE="+file)
		outputs[command] = new(testutil.Log)
		reader.Stdout = outputs[command]
		reader.Stderr = &failures
		require.NoError(t, reader.Start())
		t.Cleanup(func() { _ = reader.Wait() }) // the end of the test's context kills it
	}

	var sent strings.Builder
	count := 0
	for range 2 {
		watched := issuer.Token(t, "")
		for status := 0; status != http.StatusUnauthorized; time.Sleep(200 * time.Millisecond) {
			require.NoError(t, os.WriteFile(file, []byte(issuer.Token(t, "")), 0o600))
			_, err := fmt.Fprintln(io.MultiWriter(input, &sent), count)
			require.NoError(t, err, &failures)
			count++
			status, _ = post(t, s.gateway.Addr, "forbidden", watched)
		}
	}
	require.NoError(t, input.Close())
	require.NoError(t, producer.Wait(), &failures)
	for command, output := range outputs {
		testutil.Eventually(t, timeout, func() error {
			testutil.ReplaceFile(t, file, issuer.Token(t, ""))
			if output.String() != sent.String() {
				return fmt.Errorf("logd %s has printed %q of %d records: %s", command, output, count, &failures)
			}
			return nil
		})
	}
}

func TestSystemServeKeepsTheKeys(t *testing.T) {
	suite.Join(t, "identity")
	issuer := provider.Start(t, time.Hour, "http://127.0.0.1/unused")
	token := issuer.Token(t, "")
	address := testutil.UnusedAddr(t)
	conf := provider.File(t, issuer.Block(t, root, "hcl issuer")+"ports {\n  admin = 0\n}\n")
	server := provider.Run(t, filepath.Join(*bin, "logd"), "serve", "-data-dir", t.TempDir(), "-listen", address, "-plaintext", "-config", conf)
	provider.Await(t, "http://"+address)
	requirePost(t, address, "orders", token, http.StatusOK, "offset")
	require.Contains(t, server.Tail(100), "there is no acl block")
	require.NoError(t, issuer.Kill())
	require.NoError(t, server.Kill())
	require.NoError(t, server.Start())
	provider.Await(t, "http://"+address)
	requirePost(t, address, "orders", token, http.StatusOK, "offset")
}

// apiServer is Kubernetes' API server, without nodes or controllers.
type apiServer struct {
	*harness.Process
	url, dir string // dir has ca.crt and kubeconfig
}

func startAPIServer(t *testing.T) apiServer {
	t.Helper()
	programs := filepath.Join(provider.Tools(t), "conda", "bin")
	etcd, peers, address := "http://"+testutil.UnusedAddr(t), "http://"+testutil.UnusedAddr(t), testutil.UnusedAddr(t)
	provider.Run(t, filepath.Join(programs, "etcd"), "--data-dir", t.TempDir(), "--unsafe-no-fsync", "--listen-client-urls", etcd, "--advertise-client-urls", etcd,
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--initial-cluster", "default="+peers)
	a := apiServer{url: "https://" + address, dir: t.TempDir()}
	cert, key := filepath.Join(a.dir, "ca.crt"), filepath.Join(a.dir, "key.pem")
	testutil.CombinedOutput(t, exec.Command("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", cert,
		"-subj", "/CN=kubernetes", "-addext", "subjectAltName=IP:127.0.0.1"))
	testutil.ReplaceFile(t, filepath.Join(a.dir, "kubeconfig"), fmt.Sprintf(`{"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}],
"clusters": [{"name": "c", "cluster": {"server": %q, "certificate-authority": %q}}], "users": [{"name": "c", "user": {"token": %q}}]}`, a.url, cert, provider.Secret))
	host, port, err := net.SplitHostPort(address)
	require.NoError(t, err)
	a.Process = provider.Run(t, filepath.Join(programs, "kube-apiserver"), "--etcd-servers", etcd, "--bind-address", host, "--secure-port", port,
		"--advertise-address", host, "--endpoint-reconciler-type", "none", "--service-cluster-ip-range", "10.79.0.0/24",
		"--tls-cert-file", cert, "--tls-private-key-file", key, "--authorization-mode", "RBAC",
		"--token-auth-file", provider.File(t, provider.Secret+",admin,1,system:masters\n"),
		"--service-account-issuer", "https://kubernetes.default.svc.cluster.local", "--service-account-key-file", key, "--service-account-signing-key-file", key)
	testutil.Eventually(t, 2*timeout, func() error { return a.kubectl(t, "get --raw /readyz").Run() })
	return a
}

func (a apiServer) kubectl(t *testing.T, args string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), filepath.Join(provider.Tools(t), "conda", "bin", "kubectl"), strings.Fields(args)...)
	cmd.Env = a.env()
	return cmd
}

func (a apiServer) env() []string {
	return []string{"KUBECONFIG=" + filepath.Join(a.dir, "kubeconfig"), "HOME=" + a.dir}
}

//docs:run docs/ops/identity.md service-account
func TestSystemServiceAccounts(t *testing.T) {
	suite.Join(t, "identity")
	api := startAPIServer(t)
	kubectl := func(args string) string { return strings.TrimSpace(testutil.Output(t, api.kubectl(t, args))) }
	for _, args := range []string{"create namespace shop", "-n shop create serviceaccount api", "-n shop create serviceaccount other", "create serviceaccount gateway"} {
		kubectl(args)
	}
	// A kubelet gets the tokens of a pod by the same call.
	testutil.ReplaceFile(t, filepath.Join(api.dir, "token"), kubectl("create token gateway"))
	listener := provider.Blocks(t, root, "hcl service-account", "https://kubernetes.default.svc/", api.url+"/", "/var/run/secrets/kubernetes.io/serviceaccount", api.dir)[0]
	s := startSite(t, *bin, listener, provider.Blocks(t, root, "csv service-account")[0])
	scripts := provider.Blocks(t, root, "sh service-account")
	require.Contains(t, listener, `"`+strings.TrimSpace(testutil.Output(t, s.shell(scripts[0], api.env()...)))+`"`)
	testutil.Output(t, s.shell(scripts[1], api.env()...))

	s.requirePost(kubectl("-n shop create token other --audience logd"), http.StatusForbidden, "k8s:system:serviceaccount:shop:other")
	s.requirePost(kubectl("-n shop create token api"), http.StatusUnauthorized, "for the audience")
	token := kubectl("-n shop create token api --audience logd")
	require.NoError(t, api.Kill())
	require.NoError(t, s.gateway.Kill())
	s.up()
	s.requirePost(token, http.StatusOK, `"offset":1`)
}
