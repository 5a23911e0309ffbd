package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/testutil/txntest"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/test/harness"
)

// httpUser runs third-party client programs against a proxy.
type httpUser struct {
	*testing.T
	w   *world
	dir string
}

// skipUnless skips the test unless the command succeeds.
func (u httpUser) skipUnless(argv ...string) {
	if err := exec.Command(argv[0], argv[1:]...).Run(); err != nil {
		u.Skipf("SKIPPED: %q: %v", argv, err)
	}
}

func (u httpUser) command(argv ...string) *exec.Cmd {
	cmd := exec.CommandContext(u.w.ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = u.dir, append(os.Environ(), "GOWORK=off", "no_proxy=*", "http_proxy=", "https_proxy=")
	return cmd
}

// run returns the output of a program, which must succeed.
func (u httpUser) run(argv ...string) string {
	u.Helper()
	return strings.TrimSpace(testutil.Output(u, u.command(argv...)))
}

// localize replaces the default proxy address in a text from the docs with the address of the test's proxy.
func (u httpUser) localize(text string) string {
	return strings.ReplaceAll(text, "localhost:8410", u.w.proxy.Addr)
}

//docs:run docs/ops/security.md token
func TestSystemHTTP(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	const python = "/usr/bin/python3" // Debian's Python, which finds the python3-grpcio package
	w := prepare(t, nil, withLongHeartbeat)
	runAsUser := func(name, testdata string, test func(httpUser)) {
		t.Run(name, func(t *testing.T) {
			u := httpUser{t, w.in(t), t.TempDir()}
			require.NoError(t, os.CopyFS(u.dir, os.DirFS(filepath.Join("testdata", testdata))))
			test(u)
		})
	}
	operator := httpUser{t, w, t.TempDir()}
	operator.skipUnless("curl", "--version")
	var token string
	for _, b := range docBlocks(t, "docs/ops/security.md") {
		if b.info == "sh token" {
			token = operator.run("sh", "-ec", "PATH="+filepath.Dir(w.proxy.Path)+":$PATH\n"+strings.Join(b.body, "\n")+"\necho $token")
		}
	}
	gateway, err := w.AddProxy("")
	require.NoError(t, err)
	gatewayCert, client, conf := w.Cert(gateway.Name), w.Cert("client"), filepath.Join(operator.dir, "tls.hcl")
	require.NoError(t, os.WriteFile(conf, fmt.Appendf(nil, "listener {\n token_file = %q\n tls {\n ca_file = %q\n cert_file = %q\n key_file = %q\n }\n}\n",
		filepath.Join(operator.dir, "tokens"), gatewayCert.CA, gatewayCert.Cert, gatewayCert.Key), 0o600))
	gateway.Args = append(gateway.Args, "-config", conf)
	w.up()
	baseURL := "http://" + w.proxy.Addr

	runAsUser("curl reads its writes over TLS", "http", func(u httpUser) {
		url := "https://" + gateway.Addr + "/v1/topics/curl/records"
		for i := range 6 {
			curl := func(args ...string) string {
				authArgs := [][]string{{"--cert", client.Cert, "--key", client.Key}, {"--oauth2-bearer", token}}[i%2]
				return u.run(append(append([]string{"curl", "-sS", "--cacert", client.CA}, authArgs...), args...)...)
			}
			require.Contains(u, curl("-d", fmt.Sprint("v", i), url), fmt.Sprint(`"offset":`, i))
			require.Equal(u, fmt.Sprint("v", i), curl(fmt.Sprint(url, "/", i)))
		}
		require.Contains(u, u.run("curl", "-sS", "--cacert", client.CA, url), "UNAUTHENTICATED")
		require.Contains(u, u.run("curl", "-sS", "--http2", baseURL+"/v1/topics"), `"curl"`)
	})
	for file, program := range map[string]string{"plain.py": python, "plain.mjs": "node", "Plain.java": "java"} {
		runAsUser(file, "http", func(u httpUser) {
			u.skipUnless(program, "--version")
			require.Equal(u, "413 INVALID", u.run(program, file, baseURL+"/v1/topics/"+file+"/records"))
		})
	}
	runAsUser("gRPC over TLS", "http", func(u httpUser) {
		u.skipUnless(python, "-c", "import grpc")
		require.Equal(u, "2", u.run(python, "grpc_tls.py", gateway.Addr, client.CA, client.Key, client.Cert))
		u.skipUnless("node", "--version")
		require.Equal(u, "0", u.run("node", "grpc_tls.mjs", gateway.Addr, client.CA, client.Key, client.Cert))
	})
	runAsUser("the programs of the docs", "http", httpUser.runPrograms)
	runAsUser("a generated client", "openapi", func(u httpUser) {
		u.run("curl", "-sSfO", baseURL+"/openapi.json")
		u.run("go", "tool", "oapi-codegen", "-generate", "types,client", "-package", "main", "-o", "client.go", "openapi.json")
		dev := clustertest.Start(u.T, func(o *devcluster.Options) { // it grants manage
			o.Nodes, o.Heartbeat, o.Logger = 1, 0, nil
			o.Kafka = []string{"127.0.0.1:0"}
		})
		u.run("curl", "-sSf", "-d", "paid", dev.Proxy()+"/v1/topics/payments/records")
		member, err := kgo.NewClient(kgo.SeedBrokers(dev.Kafka()...), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("payments"))
		require.NoError(u, err)
		defer member.Close()
		require.NoError(u, member.PollFetches(u.w.ctx).Err())
		require.NoError(u, member.CommitUncommittedOffsets(u.w.ctx))
		txntest.New(u.T, dev.Kafka(), "till").Write(&kgo.Record{Topic: "payments"})
		u.run("go", "run", "-buildvcs=false", ".", "http://"+dev.Proxy())
	})
}

// runPrograms runs the consumers and workers of the guides side by side, each language on a
// topic of its own, through a restart of the proxy and a rewind.
func (u httpUser) runPrograms() {
	var topics []string
	programs := map[string]string{ // by language
		"java": testutil.ReadFile(u.T, repo+"/examples/http/Orders.java"),
		"sh":   testutil.ReadFile(u.T, repo+"/examples/http/orders.sh"),
	}
	for _, b := range append(docBlocks(u.T, "docs/sidecar/clients.md"), docBlocks(u.T, "docs/guides/go-client.md")...) {
		if language, ok := strings.CutSuffix(b.info, " program"); ok {
			programs[language] = strings.Join(b.body, "\n")
		}
	}
	require.Len(u, programs, 4)
	for language, program := range programs {
		file := filepath.Join(u.dir, "Orders."+language)
		require.NoError(u, os.WriteFile(file, []byte(strings.ReplaceAll(u.localize(program), "orders", "in_"+language)), 0o600))
		argv := []string{language, file}
		switch language {
		case "python":
			argv[0] = "python3"
		case "go":
			argv = []string{file + ".bin"}
			u.run("go", "build", "-C", u.root(), "-o", argv[0], file)
		}
		if _, err := exec.LookPath(argv[0]); err != nil {
			u.Logf("SKIPPED: %v", err)
			continue
		}
		topics = append(topics, "in_"+language)
		for _, role := range []string{"consume", "work"} {
			u.start("in_"+language+"."+role, append(argv, role))
		}
	}
	require.Subset(u, topics, []string{"in_sh", "in_go"})
	url := "http://" + u.w.proxy.Addr + "/v1/topics/"
	// step posts body to each topic. It then waits until each consumer and each worker has printed the expected text
	// and has no lag.
	step := func(path, body, consumed, worked string) {
		for _, topic := range topics {
			u.run("curl", "-sSf", "-d", body, url+topic+path)
		}
		for _, topic := range topics {
			for _, p := range []struct{ role, path, want string }{{"consume", "/cursors/billing", consumed}, {"work", "/queues/mail", worked}} {
				require.NoError(u, harness.Until(u.w.ctx, func() error {
					state, _ := harness.Get(u.w.ctx, url+topic+p.path)
					printed := strings.Fields(testutil.ReadFile(u.T, filepath.Join(u.dir, topic+"."+p.role)))
					if strings.Join(slices.Compact(printed), "") != p.want || !strings.Contains(state, `"lag":0`) { // an election may repeat a record
						return fmt.Errorf("%s %s has printed %q: %s", topic, p.role, printed, state)
					}
					return nil
				}))
			}
		}
	}
	step("/records", "a", "a", "a")
	require.NoError(u, u.w.proxy.Kill())
	require.NoError(u, u.w.proxy.Start())
	require.NoError(u, u.w.ProxyReady(u.w.ctx, u.w.proxy))
	step("/records", "b", "ab", "ab")
	step("/cursors/billing/rewind", `{"to":0}`, "abab", "ab")
}

func (u httpUser) root() string {
	root, err := filepath.Abs(repo)
	require.NoError(u, err)
	return root
}

// start runs a program until the test ends, with its output in the file of that name.
func (u httpUser) start(name string, argv []string) {
	out, err := os.Create(filepath.Join(u.dir, name))
	require.NoError(u, err)
	defer out.Close()
	cmd := u.command(argv...)
	cmd.Env = append(cmd.Env, "TMPDIR="+u.dir)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = out, u.Output(), &syscall.SysProcAttr{Setpgid: true}
	require.NoError(u, cmd.Start())
	u.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // with its children; it may have ended
		_ = cmd.Wait()
	})
}
