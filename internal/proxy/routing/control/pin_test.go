package control_test

import (
	"fmt"
	"testing"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

var corruptClusterID = "6" + clusterID[1:]

// awaitClusters waits until control serves one cluster and has met another.
func (r *rig) awaitClusters(served, other string) {
	r.t.Helper()
	r.eventually(func() error {
		if st := r.c.Status(); st.ClusterID != served || st.OtherID != other {
			return fmt.Errorf("%+v", st)
		}
		return nil
	})
}

func TestACorruptClusterIDThatWasMetFirstIsCorrected(t *testing.T) {
	r := newRig(t, 3, nil)
	r.updateAllViews(func(v *nodev1.ClusterView) { v.LeaderId, v.Ready = "", false })
	r.nodes[1].updateView(func(v *nodev1.ClusterView) { v.ClusterId, v.Term = corruptClusterID, 9 })
	r.discoverSeeds(1)
	r.awaitClusters(corruptClusterID, clusterID)

	follow := func(v *nodev1.ClusterView) { v.ClusterId, v.LeaderId, v.Ready = clusterID, id(0), true }
	r.nodes[0].updateView(follow)
	r.nodes[2].updateView(follow)
	r.awaitTable(id(0), id(2))
	r.awaitClusters(clusterID, corruptClusterID)

	r.nodes[1].updateView(follow) // repaired
	r.awaitTable(id(0), id(1), id(2))
	r.awaitClusters(clusterID, "")
}

func TestThePinnedClusterStays(t *testing.T) {
	for name, tc := range map[string]struct{ cluster, leader string }{
		"another cluster, although it never had a leader": {otherClusterID, ""},
		"a similar id, once it had a leader":              {corruptClusterID, id(1)},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 3, nil)
			r.nodes[1].updateView(func(v *nodev1.ClusterView) { v.ClusterId, v.LeaderId, v.Ready = tc.cluster, tc.leader, false })
			r.discoverSeeds(1)
			r.awaitClusters(tc.cluster, clusterID)
			r.awaitTable(tc.leader)
		})
	}
}
