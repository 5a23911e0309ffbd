package control

import "time"

// place returns the address at which to connect to m. found is its discovered address, which may be stale
// after a node has moved. While m is unreachable, place alternates between found and the address that the
// other nodes have for it.
func (l *loop) place(m *member, found string, now time.Time) string {
	at := m.node.Addr()
	switch {
	case found != m.found:
		return found
	case !m.isBroken() || now.Before(m.nextSwing()):
		return at
	case at != found:
		return found
	}
	for _, p := range l.peers.list {
		if p.Id == m.id && p.RpcAddr != "" {
			return p.RpcAddr
		}
	}
	return at
}

// nextSwing returns when an unreachable m may be tried at its other address.
func (m *member) nextSwing() time.Time {
	return m.since.Add(time.Second << min(m.swings, 6))
}
