package control

import (
	"time"

	"github.com/logd-io/logd/internal/wait"
)

// place returns the address at which to connect to m, given its discovered address. That address may be stale after a
// node has moved. So while m is unreachable, the result alternates between the discovered address and the one that the
// other nodes have for m.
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
	return m.since.Add(wait.Doubled(time.Second, m.swings, 64*time.Second))
}
