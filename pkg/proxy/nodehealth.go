package proxy

import (
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/proxy/protocols/httpdoor"
	"github.com/logd-io/logd/internal/proxy/routing/upstream"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// healthOfNodes returns the state of each peer, sorted by name. A maxLag of 0 means no limit.
//
// Raft's configuration decides which nodes count. Discovery forgets a dead node, and may remember a removed one.
func healthOfNodes(peers []*nodev1.Peer, known []NodeStatus, maxLag uint64) []httpdoor.NodeHealth {
	byID := make(map[string]NodeStatus, len(known))
	for _, n := range known {
		byID[n.ID] = n
	}
	var nodes []httpdoor.NodeHealth
	for _, peer := range peers {
		n := byID[peer.GetId()] // a peer without an address gets the zero value, which has no connection
		state := n.State()
		isBehind := maxLag > 0 && n.Lag != nil && *n.Lag > maxLag
		if state == stateOK && isBehind {
			state = "too far behind"
		}
		health := httpdoor.NodeHealth{
			Name: upstream.Name(peer.GetId()), OK: state == stateOK, State: state, Leader: n.Leader, Voter: peer.GetVoter(),
		}
		if n.Watched { // the last figures of a silent node would pass for current ones
			health.Version = n.Version
			health.DiskFree = n.DiskFree
			health.Lag = n.Lag
		}
		nodes = append(nodes, health)
	}
	slices.SortStableFunc(nodes, func(a, b httpdoor.NodeHealth) int { return strings.Compare(a.Name, b.Name) })
	return nodes
}
