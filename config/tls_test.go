package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

func TestTLSMinVersion(t *testing.T) {
	load := func(version string) (config.Serve, error) {
		return config.LoadServe(config.From{Environ: []string{"LOGD_LISTENER_TLS_MIN_VERSION=" + version}})
	}
	for _, version := range []string{"1.2", "1.3"} {
		c, err := load(version)
		require.NoError(t, err)
		require.Equal(t, version, c.Proxy().Listener.TLSMinVersion)
	}
	for _, version := range []string{"1.1", "TLSv1.2"} {
		_, err := load(version)
		require.ErrorContains(t, err, "must be 1.2 or 1.3")
	}
}
