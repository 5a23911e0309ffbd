package forward

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
)

func TestDefaultMatchesPackageConfig(t *testing.T) {
	f, err := New(Config{Relay: relay.Config{Tables: new(route.Holder)}})
	require.NoError(t, err)
	require.Equal(t, config.DefaultProxy().GetServers, f.cfg.GetServers)
}
