package interop_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/test/harness"
)

// One flag suffices: neither command gets a configuration, a policy or a topic.
func TestKcatAndCurlReadEachOther(t *testing.T) {
	const (
		web    = "127.0.0.1:25110"
		broker = "127.0.0.1:25109"
	)
	for _, args := range [][]string{
		{"serve", "-listen", web, "-ports-admin", "25112"},
		{"dev", "-port-base", "25110"},
	} {
		t.Run(args[0], func(t *testing.T) {
			server := &harness.Process{
				Name: args[0],
				Path: filepath.Join(*bin, "logd"),
				Args: append(args, "-data-dir", t.TempDir(), "-kafka", broker),
				Log:  filepath.Join(t.TempDir(), "log"),
			}
			require.NoError(t, server.Start())
			defer server.Close()
			defer logOnFailure(t, server)
			until(t, "the server prints its address", func() bool {
				require.True(t, server.IsRunning())
				return strings.Contains(testutil.ReadFile(t, server.Log), broker)
			})

			records := web + "/v1/topics/greetings/records"
			run(t, "from kcat\n", "kcat", "-b", broker, "-P", "-t", "greetings")
			require.Equal(t, "from kcat", run(t, "", "curl", "-fsS", records+"/0"))
			run(t, "", "curl", "-fsS", "-d", "from curl", records)
			require.Equal(t, "from kcat\nfrom curl\n", run(t, "", "kcat", "-b", broker, "-C", "-t", "greetings", "-e"))
		})
	}
}

func run(t *testing.T, input, program string, args ...string) (output string) {
	t.Helper()
	cmd := exec.CommandContext(testutil.Context(t, timeout), program, args...)
	cmd.Stdin = strings.NewReader(input)
	return testutil.Output(t, cmd)
}
