package control

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/lineage"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/discovery"
)

// maxCorruptDigits is the number of digits in which a corrupt copy of a cluster's uuid may differ from it. Two random
// uuids are so alike with a probability below 2^-90.
const maxCorruptDigits = 4

// IsCorruptCopy reports whether two cluster uuids differ, but too little to belong to two clusters.
func IsCorruptCopy(a, b string) bool { return a != b && syntax.Distance(a, b) <= maxCorruptDigits }

// continues reports whether v's cluster has the records of the cluster former: it is that one, was restored or rebuilt from it,
// or is its standby. In any other cluster, the offsets that clients remember would mean other records.
func continues(v *nodev1.ClusterView, former string) bool {
	isRelated := func(id string) bool { return lineage.AreRelated(id, former) || IsCorruptCopy(id, former) }
	return isRelated(v.ClusterId) || slices.ContainsFunc(v.LinkedClusterIds, isRelated)
}

// confirmsCluster reports whether v's node has been in contact with a leader. Its peers refuse a node whose uuid is
// corrupt, so such a node has not.
func confirmsCluster(v *nodev1.ClusterView) bool { return v.LeaderId != "" || v.Ready }

// correctPin pins the uuid of v if the pinned one is a corrupt copy of it, and forgets what was judged by the corrupt
// one. No call has been served under that uuid, since serving takes a view that makes the pin final.
func (l *loop) correctPin(v *nodev1.ClusterView) {
	if l.cluster == "" || l.isPinFinal {
		return
	}
	if !confirmsCluster(v) || !IsCorruptCopy(l.cluster, v.ClusterId) {
		return
	}
	l.log.Warn("the first node that responded has a corrupt cluster id; the proxy uses the leader's", "cluster", v.ClusterId, "corrupt", l.cluster)
	l.cluster = v.ClusterId
	l.lead = leadership{}
	l.peers = peers{}
	l.hinted = discovery.Node{}
	for _, m := range l.members {
		m.mismatch = ""
		m.otherCluster = ""
		m.identified = false
		m.setView(nil, time.Time{})
	}
	for _, s := range l.seeds {
		if s.link != nil {
			s.otherCluster = ""
		}
	}
}
