package control

import (
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

// chooseAddress returns the address at which to connect to m, given its discovered address. That address may be stale
// after a node has moved. So while m is unreachable, the result alternates between the discovered address and the one
// that the other nodes have for m.
func (l *loop) chooseAddress(m *member, discovered string, now time.Time) string {
	current := m.node.Addr()
	switch {
	case discovered != m.discoveredAddr:
		return discovered
	case !m.isBroken() || now.Before(m.nextSwitchAt()):
		return current
	case current != discovered:
		return discovered
	}
	for _, p := range l.peers.list {
		if p.Id == m.id && p.RpcAddr != "" {
			return p.RpcAddr
		}
	}
	return current
}

// nextSwitchAt returns when an unreachable m may be tried at its other address.
func (m *member) nextSwitchAt() time.Time {
	return m.dialedAt.Add(wait.Doubled(time.Second, m.addressSwitches, 64*time.Second))
}
