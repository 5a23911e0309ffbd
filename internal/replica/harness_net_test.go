package replica_test

// partition cuts a node off from the others: connections die, and new ones are
// refused.
func (c *cluster) partition(n *node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.nodes {
		if id != n.id {
			c.cut[[2]string{n.id, id}] = true
		}
	}
	for pair, conns := range c.live {
		if c.cut[pair] || c.cut[[2]string{pair[1], pair[0]}] {
			for _, conn := range conns {
				_ = conn.Close()
			}
			delete(c.live, pair)
		}
	}
}

// blockDials refuses new connections from the given nodes to n, and breaks their open ones. Connections that n
// opened stay.
func (c *cluster) blockDials(n *node, from ...*node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, x := range from {
		pair := [2]string{x.id, n.id}
		c.noDial[pair] = true
		for _, conn := range c.live[pair] {
			_ = conn.Close()
		}
		delete(c.live, pair)
	}
}

func (c *cluster) heal() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.cut)
	clear(c.noDial)
}
