package examples_test

import (
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/logd-io/logd/internal/testutil"
)

// Docker resolves a name to its address on any network that has it, and the nodes reach only the network cluster.
func TestComposeServicesAdvertiseNamesOfTheNodesNetwork(t *testing.T) {
	var compose struct {
		Services map[string]struct {
			Environment map[string]string
			NetworkMode string    `yaml:"network_mode"`
			Networks    yaml.Node // a list or a map
		}
	}
	parse(t, "docker/compose.yaml", &compose)
	resolvesOn := map[string][]string{}
	for name, service := range compose.Services {
		advertised := service.Environment["LOGD_ADVERTISE_ADDR"] + service.Environment["LOGPROXY_GOSSIP_ADVERTISE_ADDRESS"]
		if owner, ok := strings.CutPrefix(service.NetworkMode, "service:"); ok {
			service = compose.Services[owner]
		}
		var networks []string
		var settings map[string]struct{ Aliases []string }
		if service.Networks.Decode(&networks) != nil {
			require.NoError(t, service.Networks.Decode(&settings))
			networks = slices.Sorted(maps.Keys(settings))
		}
		for _, network := range networks {
			if advertised == name || slices.Contains(settings[network].Aliases, advertised) {
				resolvesOn[name] = append(resolvesOn[name], network)
			}
		}
	}
	require.Equal(t, map[string][]string{
		"node1": {"cluster"}, "node2": {"cluster"}, "node3": {"cluster"}, "gateway": {"cluster"}, "shop-sidecar": {"cluster"},
	}, resolvesOn)
}

// A minimal Debian has a shell, but no program kill.
func TestUnitsReloadWithOnlyAShell(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("systemd runs only on Linux")
	}
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // under nohup, children would otherwise ignore the signal
	defer signal.Stop(hangups)
	units, err := filepath.Glob(filepath.Join(deploy, "systemd", "*.service"))
	require.NoError(t, err)
	require.NotEmpty(t, units)
	for _, unit := range units {
		script := regexp.MustCompile(`(?m)^ExecReload=/bin/sh -c '([^'/]+)'$`).FindStringSubmatch(testutil.ReadFile(t, unit))
		require.NotNil(t, script, unit)
		service := exec.CommandContext(t.Context(), "sleep", "60")
		require.NoError(t, service.Start())
		reload := exec.Command("/bin/sh", "-c", strings.ReplaceAll(script[1], "${MAINPID}", strconv.Itoa(service.Process.Pid)))
		reload.Env = []string{"PATH=" + t.TempDir()}
		require.Empty(t, testutil.Output(t, reload))
		require.EqualError(t, service.Wait(), "signal: hangup", unit)
	}
}
