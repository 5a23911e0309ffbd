package harness

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"syscall"

	"github.com/logd-io/logd/internal/testutil/portblock"
)

// reserveLoopback reserves a loopback address for each host. On a system with only 127.0.0.1, such as macOS, it
// prepares ports instead. Addresses come first because some tests move a node, or find nodes by DNS on one port.
func (c *Cluster) reserveLoopback() (err error) {
	c.subnet, err = ReserveSubnet()
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		c.ports = &portMap{assigned: map[hostPort]int{}}
		return nil
	}
	return err
}

// Host returns the IP address of host i. Nodes begin at 1 and proxies at 101. Numbers above 200 are for other
// processes. On a system with only 127.0.0.1 all hosts have that address, so get a listener's address from Addr.
func (c *Cluster) Host(i int) string {
	switch {
	case c.opt.Hosts != nil:
		return c.opt.Hosts.Address(i)
	case c.subnet != nil:
		return c.subnet.Host(i)
	}
	return "127.0.0.1"
}

// Addr returns the host:port that stands for a port of host i, and that no other cluster uses. It has that very port
// if the hosts have addresses of their own. Addr panics if the machine has no free port left.
func (c *Cluster) Addr(i, port int) string {
	if c.ports != nil {
		port = c.ports.lookup(hostPort{i, port})
	}
	return net.JoinHostPort(c.Host(i), strconv.Itoa(port))
}

// portsBlock returns the configuration of node i's ports, or "" if it has the default ones.
func (c *Cluster) portsBlock(i int) string {
	if c.ports == nil {
		return ""
	}
	return fmt.Sprintf("ports {\n  rpc    = %d\n  gossip = %d\n  admin  = %d\n}\n",
		c.ports.lookup(hostPort{i, rpcPort}), c.ports.lookup(hostPort{i, gossipPort}), c.ports.lookup(hostPort{i, adminPort}))
}

type hostPort struct{ host, port int }

// portMap assigns a reserved port on 127.0.0.1 to each port of each host.
type portMap struct {
	mu       sync.Mutex
	assigned map[hostPort]int   // guarded by mu
	blocks   []*portblock.Block // all but the last are used up; guarded by mu
}

// lookup returns the port for at. It assigns one on the first call.
func (m *portMap) lookup(at hostPort) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if port, ok := m.assigned[at]; ok {
		return port
	}
	used := len(m.assigned) % portblock.Size
	if used == 0 {
		block, err := portblock.Reserve()
		if err != nil {
			panic(err)
		}
		m.blocks = append(m.blocks, block)
	}
	m.assigned[at] = m.blocks[len(m.blocks)-1].First + used
	return m.assigned[at]
}

func (m *portMap) close() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, block := range m.blocks {
		block.Close()
	}
}
