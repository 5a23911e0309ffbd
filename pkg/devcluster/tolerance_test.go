package devcluster_test

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/devcluster"
)

func TestTheLeaderExportsTheFailureTolerance(t *testing.T) {
	t.Parallel()
	registries := map[string]*prometheus.Registry{}
	c := start(t, devcluster.Options{Nodes: 3, Registry: func(name string) *prometheus.Registry {
		registries[name] = prometheus.NewRegistry()
		return registries[name]
	}})
	awaitTolerance := func(want, healthyPeers float64) {
		t.Helper()
		testutil.Eventually(t, timeout, func() error {
			reg := registries[leader(t, c).Name]
			got, ok := testutil.Metrics(t, reg)["logd_replica_failure_tolerance"]
			if peers := testutil.Sum(t, reg, "logd_peer_healthy"); !ok || got != want || peers != healthyPeers {
				return fmt.Errorf("the tolerance is %v (exported: %t) with %v healthy peers", got, ok, peers)
			}
			return nil
		})
	}
	awaitTolerance(1, 2)
	require.NoError(t, leader(t, c).Kill())
	awaitTolerance(0, 1)
}
