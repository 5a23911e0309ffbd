package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

// A boolean setting can be set in a file or in the environment. An optional one, such as admin.tail, stays nil if
// neither sets it.
func TestBooleanSettings(t *testing.T) {
	load := func(text string, environ ...string) (config.Proxy, error) {
		return config.LoadProxy(config.From{
			Paths: []string{write(t, t.TempDir(), "p.hcl", `
gossip {
  key        = "`+testKey+`"
  retry_join = ["127.0.0.1:8401"]
}
upstream {
  tls {
    ca_file   = "ca.pem"
    cert_file = "proxy.pem"
    key_file  = "proxy.key"
  }
}
`+text)}, Environ: environ,
		})
	}
	c, err := load("")
	require.NoError(t, err)
	require.Nil(t, c.Admin.Tail)
	require.False(t, c.Admin.PProf)
	require.True(t, c.IsTailShown())

	c, err = load("admin {\n  tail  = false\n  pprof = true\n}\n")
	require.NoError(t, err)
	require.False(t, *c.Admin.Tail)
	require.True(t, c.Admin.PProf)
	require.False(t, c.IsTailShown())

	c, err = load("admin {\n  tail = false\n}\n", "LOGPROXY_ADMIN_TAIL=true", "LOGPROXY_ADMIN_PPROF=false")
	require.NoError(t, err)
	require.True(t, *c.Admin.Tail)
	require.False(t, c.Admin.PProf)

	for _, wrong := range []string{`"perhaps"`, "1", "[true]"} {
		_, err = load("admin {\n  tail = " + wrong + "\n}\n")
		require.ErrorContains(t, err, "neither true nor false", wrong)
		_, err = load("admin {\n  pprof = " + wrong + "\n}\n")
		require.ErrorContains(t, err, "neither true nor false", wrong)
	}
}
