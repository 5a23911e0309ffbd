package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/gobuild"
	"github.com/logd-io/logd/internal/testutil/suite"
)

// The tests of this file check deploy/docker without a Docker engine. TestSystemPackagedCompose needs one.

// composeFile is the part of a Compose file that the tests read.
type composeFile struct {
	Services map[string]struct {
		Command     []string
		Environment map[string]string
		Healthcheck struct{ Test []string }
		NetworkMode string `yaml:"network_mode"`
	}
}

func TestSystemComposeAcceptsTheFiles(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	command := "docker-compose"
	if _, err := exec.LookPath(command); err != nil {
		command = "docker compose"
	}
	if exec.CommandContext(t.Context(), "sh", "-c", command+" version").Run() != nil {
		t.Skip("Compose is not installed")
	}
	c := newDryCompose(t)
	config := func() string {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", command+" config")
		cmd.Dir = c.dir
		return testutil.Output(t, cmd)
	}
	require.NotContains(t, config(), "LOGPROXY_KAFKA_LISTEN")
	replaceInFile(t, filepath.Join(c.dir, ".env"), "#COMPOSE_FILE", "COMPOSE_FILE")
	text := config()
	require.Contains(t, text, "LOGPROXY_KAFKA_LISTEN")

	// The script finds the services in this version's output.
	c.write("config.yaml", text)
	c.requireCalls("./up", buildImages, startNodes, replaceOthers)
}

// The nodes, the sidecar and its program run with the commands and variables of compose.yaml, and with the secrets that
// ./up has made. A network namespace stands for each container that owns a network.
func TestSystemComposeSidecarServesItsProgram(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	client := os.Getenv("LOGD_TEST_CLIENT")
	if client == "" {
		client = filepath.Join(t.TempDir(), "client")
		require.NoError(t, gobuild.Run(gobuild.Command(repo, client, "./examples/client")))
	}
	if !inOwnNetwork(t, toolsMark+"="+filepath.Dir(clientTool(t, "grpcurl")), "LOGD_TEST_CLIENT="+client) {
		return
	}
	c := newDryCompose(t)
	c.requireCalls("./up", buildImages, startNodes, replaceOthers)
	var file composeFile
	require.NoError(t, yaml.Unmarshal([]byte(testutil.ReadFile(t, filepath.Join(c.dir, "compose.yaml"))), &file))

	h := newHosts(t)
	etc := privateEtc(t, h)
	outside := newMachine(t)
	names := "127.0.0.1 localhost\n"
	// Each host gets the name, the secrets and the settings of its container.
	host := func(i int, name, volume string) *machine {
		names += h.Address(i) + " " + name + "\n"
		m := outside.host(h, i, "logd")
		outside.run(fmt.Sprintf("cp -r %s/config %s/netns/h%d/logd/", c.dir, etc, i))
		outside.run(fmt.Sprintf("cp -p %s/* %s/netns/h%d/logd/tls/", c.volume(volume), etc, i))
		return m
	}
	hostOf := map[string]*machine{"shop-sidecar": host(4, "shop-gossip", "shop-tls")}
	for i, node := range composeNodes {
		hostOf[node] = host(i+1, node, node+"-tls")
	}
	require.NoError(t, os.WriteFile(filepath.Join(etc, "hosts"), []byte(names), 0o644))
	for name, m := range hostOf {
		line := "env"
		for key, value := range file.Services[name].Environment {
			line += " " + key + "=" + value
		}
		m.start(line + " " + strings.Join(file.Services[name].Command, " "))
	}

	sidecar, shop, pod := file.Services["shop-sidecar"], file.Services["shop"], hostOf["shop-sidecar"]
	require.Equal(t, "service:shop-network", sidecar.NetworkMode)
	require.Equal(t, sidecar.NetworkMode, shop.NetworkMode)
	pod.until("the sidecar is healthy", func() error { return pod.command(strings.Join(sidecar.Healthcheck.Test[1:], " ")).Run() })
	program := pod.start(client + " " + strings.Join(shop.Command, " "))
	pod.until("the program has read ten of its records", func() error {
		if out := program.Tail(5); !regexp.MustCompile(`read \d\d`).MatchString(out) {
			return fmt.Errorf("it prints %s", out)
		}
		return nil
	})
	require.Contains(t, outside.run("curl -s --noproxy '*' shop-gossip:8412/metrics"), "\nlogproxy_ready 1\n")
}
