package proxy_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/internal/wire/lineage"
)

func TestARestartMovesAProxyOnlyToAClusterThatContinuesItsOwn(t *testing.T) {
	unrelated := lineage.Successor("")
	for name, tc := range map[string]struct {
		cluster, pinned string
		linked          []string
		isServed        bool
	}{
		"the same":                 {cluster: uuid, isServed: true},
		"restored twice":           {cluster: lineage.Successor(lineage.Successor(uuid)), isServed: true},
		"a standby":                {cluster: unrelated, linked: []string{uuid}, isServed: true},
		"named by the operator":    {cluster: unrelated, pinned: unrelated, isServed: true},
		"a new one":                {cluster: unrelated},
		"the standby of a new one": {cluster: unrelated, linked: []string{lineage.Successor("")}},
	} {
		t.Run(name, func(t *testing.T) {
			ca := tlstest.NewCA(t, cluster)
			n := startNode(t, ca)
			n.updateView(func() { n.cluster, n.linked = tc.cluster, tc.linked })
			c := conf(t, ca, n)
			c.DataDir, c.ClusterID = t.TempDir(), tc.pinned
			require.NoError(t, os.WriteFile(filepath.Join(c.DataDir, "cluster"), []byte(uuid+"\n"), 0o600))
			r := run(t, c)
			if !tc.isServed {
				r.awaitReadiness(t, false, "set cluster_id to "+tc.cluster)
				require.Empty(t, r.Status().ClusterID)
				n.updateView(func() { n.cluster = uuid })
			}
			r.awaitReadiness(t, true, "")
		})
	}
}

// A sidecar without a data_dir would serve any cluster after a restart.
func TestLivenessFailsOnlyForAClusterThatContinuesOurs(t *testing.T) {
	for another, want := range map[string]int{lineage.Successor(uuid): http.StatusServiceUnavailable, lineage.Successor(""): http.StatusOK} {
		// Each case has its own proxy. That has two connections to the node, which learn of a change one after the other.
		t.Run(http.StatusText(want), func(t *testing.T) {
			n, r, _ := startAndDial(t)
			r.awaitReadiness(t, true, "")
			n.updateView(func() { n.cluster = another })
			r.awaitReadiness(t, false, another)
			testutil.Eventually(t, bound, func() error {
				if code, body := get(t, r.AdminAddr(), "/healthz"); code != want {
					return fmt.Errorf("/healthz: %d %s", code, body)
				}
				return nil
			})
		})
	}
}
