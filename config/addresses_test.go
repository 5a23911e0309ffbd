package config_test

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGossipMayAdvertiseAnotherHost(t *testing.T) {
	c := validNode()
	c.AdvertiseAddr = "node1.example.net"
	for given, want := range map[string]string{"": c.AdvertiseAddr, "10.0.0.1": "10.0.0.1", "fd00::1": "fd00::1"} {
		c.GossipAdvertiseAddr = given
		require.NoError(t, c.Validate())
		host, err := c.GossipAdvertiseHost()
		require.NoError(t, err)
		require.Equal(t, want, host)
	}
	for _, wrong := range []string{"0.0.0.0", "10.0.0.1:8401"} {
		c.GossipAdvertiseAddr = wrong
		requireOneProblem(t, c.Validate(), "gossip_advertise_addr")
	}
}

func TestAClusterIDIsAUUID(t *testing.T) {
	c := validProxy()
	c.ClusterID = "7B1F4A52-6c3e-4b53-9d0c-0e8f5b8f1a11"
	require.NoError(t, c.Validate())
	c.ClusterID = "prod"
	requireOneProblem(t, c.Validate(), "cluster_id")
}
