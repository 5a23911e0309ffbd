package control

import (
	"slices"

	"github.com/logd-io/logd/internal/proxy/routing/upstream"
)

// enoughForeignNodes is the number of nodes that can replace a cluster of any size. A restore may shrink a cluster.
const enoughForeignNodes = 3

// replacement returns the uuid of a cluster that continues the pinned one and has replaced it, or "". No node of
// the pinned cluster may respond, and the other cluster needs as many nodes as a majority of the pinned one. The bar is high because a
// supervisor then restarts the proxy into the other cluster, which a stray node during an outage must not cause.
func (l *loop) replacement(ms []*member) string {
	if slices.ContainsFunc(ms, func(m *member) bool { return m.identified }) {
		return ""
	}
	var voters []string
	for _, p := range l.peers.list {
		if p.Voter {
			voters = append(voters, upstream.Name(p.Id))
		}
	}
	needed := min(max(len(voters)/2+1, 2), enoughForeignNodes)
	found := ""
	for cluster, names := range l.foreignNodes(ms) {
		replacesOnlyVoter := len(voters) == 1 && slices.Contains(names, voters[0])
		if len(names) >= needed || replacesOnlyVoter {
			found = max(found, cluster) // the result must not depend on the map's order
		}
	}
	return found
}

// foreignNodes returns the names of the responding nodes of the pinned cluster's successors, by cluster. A node that responds at
// several addresses counts once.
func (l *loop) foreignNodes(ms []*member) map[string][]string {
	names := map[string][]string{}
	add := func(k *link) {
		if k != nil && k.otherCluster != "" && k.isSuccessor && !slices.Contains(names[k.otherCluster], k.otherName) {
			names[k.otherCluster] = append(names[k.otherCluster], k.otherName)
		}
	}
	for _, m := range ms {
		add(m.link)
	}
	for _, s := range l.seeds {
		add(s.link)
	}
	return names
}
