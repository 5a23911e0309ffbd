package config_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

// Spaces, line endings and quotes around a variable's value are ignored. The value may come from a file in which
// Docker, Kubernetes, an editor or Windows has left them.
func TestSpacesAndQuotesAroundVariablesAreIgnored(t *testing.T) {
	file := write(t, t.TempDir(), "n.hcl", minimal)
	for _, value := range []string{"/srv/logd", "/srv/logd\n", "/srv/logd\r\n", " /srv/logd\t", `"/srv/logd"`, `'/srv/logd'`, "“/srv/logd”", "\" /srv/logd \"\r\n"} {
		c, err := config.LoadNode(config.From{Paths: []string{file}, Environ: []string{
			"LOGD_DATA_DIR=" + value,
			"LOGD_RETRY_JOIN=" + strings.ReplaceAll(value, "/srv/logd", "a:1, b:2"),
			"LOGD_PORTS_RPC=" + strings.ReplaceAll(value, "/srv/logd", "9000"),
		}})
		require.NoError(t, err, "%q", value)
		require.Equal(t, "/srv/logd", c.DataDir, "%q", value)
		require.Equal(t, []string{"a:1", "b:2"}, c.RetryJoin, "%q", value)
		require.Equal(t, 9000, c.Ports.RPC, "%q", value)
		if value == "/srv/logd" {
			require.Empty(t, c.DataDirInQuotes())
		} else {
			require.Equal(t, value, c.DataDirInQuotes())
		}
	}
	c, err := config.LoadNode(config.From{Paths: []string{file}, Environ: []string{"LOGD_DATA_DIR=\"\"\n"}})
	require.NoError(t, err)
	require.Equal(t, "/data", c.DataDir, "a variable with only quotes counts as unset")
}

// In any setting, a string that is almost certainly a mistake is refused, such as one that ends with a space.
func TestLikelyMistakesInStringsAreRefused(t *testing.T) {
	for value, want := range map[string]string{
		`"/srv/logd "`:      "begins or ends with a space",
		`"\n/srv/logd"`:     "begins or ends with a space",
		`"/srv\u0000/logd"`: "an invisible character",
		`"\"/srv/logd\""`:   "quotes inside its quotes",
		`"~/logd"`:          "only a shell expands",
	} {
		file := write(t, t.TempDir(), "n.hcl", strings.Replace(minimal, `"/data"`, value, 1))
		_, err := config.LoadNode(config.From{Paths: []string{file}})
		got := problems(t, err)
		require.Len(t, got, 1, value)
		require.Contains(t, got[0], want)
		require.Contains(t, got[0], "data_dir: ")
	}
	_, err := config.LoadNode(config.From{Paths: []string{write(t, t.TempDir(), "n.hcl", minimal+`
advertise_addr = "example.net "
retry_join     = ["a:1", " b:2"]
acl {
  policy = "~policy.csv"
}
register "zookeeper" {
  servers  = ["zk:2181"]
  path     = "/logd"
  user     = "node "
  password = " p "
}
`)}})
	require.Len(t, problems(t, err), 4)
	require.NotContains(t, err.Error(), " p ")
	c, err := config.LoadNode(config.From{Paths: []string{write(t, t.TempDir(), "n.hcl", strings.Replace(minimal, `"/data"`, `"./~/data"`, 1))}})
	require.NoError(t, err)
	require.Equal(t, "./~/data", c.DataDir)
}

func TestASocketsPathThatIsTooLong(t *testing.T) {
	c := validProxy()
	c.Listener.Address = "unix:///" + strings.Repeat("a", 106)
	require.NoError(t, c.Validate())
	c.Listener.Address += "a"
	require.ErrorContains(t, c.Validate(), "at most 107 bytes, not 108")
}

// Each setting is reported with the value in force and the source of that value.
func TestSettingsInForce(t *testing.T) {
	file := write(t, t.TempDir(), "n.hcl", minimal+"log {\n  segment_size = \"1MiB\"\n}\n")
	c, err := config.LoadNode(config.From{
		Paths: []string{file}, Environ: []string{"LOGD_PORTS_RPC=9000"}, Flags: map[string]string{"retry_join": "a:1,b:2"},
	})
	require.NoError(t, err)
	got := map[string]config.Setting{}
	for _, s := range c.Settings() {
		got[s.Path] = s
	}
	for _, want := range []config.Setting{
		{"data_dir", `"/data"`, file + ":2"}, {"log.segment_size", `"1MiB"`, file + ":11"}, {"ports.rpc", "9000", "environment LOGD_PORTS_RPC"},
		{"retry_join", `["a:1", "b:2"]`, "flag -retry-join"}, {"ports.admin", "8402", "default"}, {"gossip_key", "(secret)", file + ":4"},
		{"drain_timeout", `"30s"`, "default"}, {"name", `""`, "default"},
	} {
		require.Equal(t, want, got[want.Path])
	}
}
