package devcluster

import "github.com/logd-io/logd/internal/replica"

// Leader returns the running node that leads in the highest term. It returns nil if there is none,
// if it is partitioned, or if another node knows of a later leader.
func (c *Cluster) Leader() *Node {
	views := make(map[*Node]replica.View)
	for _, n := range c.nodes {
		if a := n.Agent(); a != nil && !n.link.isDown() {
			views[n] = a.View()
		}
	}
	return latestLeader(views)
}

// latestLeader returns the node that leads in the latest term with a known leader, or nil. A new
// leader takes records a moment before its view says that it leads. Meanwhile the old leader may
// not have heard of it.
func latestLeader(views map[*Node]replica.View) *Node {
	var latest uint64
	for _, v := range views {
		if v.LeaderID != "" {
			latest = max(latest, v.Term)
		}
	}
	for n, v := range views {
		if v.IsLeader && v.Term == latest {
			return n
		}
	}
	return nil
}
