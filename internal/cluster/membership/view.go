package membership

import (
	"slices"

	"github.com/hashicorp/serf/serf"

	"github.com/logd-io/logd/internal/base/wait"
)

// view is what Members, Unanswered and Changes return. It is immutable; changed is closed when
// the next view is in place.
type view struct {
	members   []Member
	unreached []string // addresses of retryJoin that have not responded since Open
	changed   chan struct{}
}

// Members returns all known members, this one included, sorted by id. The slice is shared and
// must not be changed. It follows changes only while Run runs.
func (g *Gossip) Members() []Member { return g.view.Load().members }

// Unanswered returns the configured addresses that have not responded since Open. For every address that has responded,
// Members already includes the members that it reported. The slice must not be changed.
func (g *Gossip) Unanswered() []string { return g.view.Load().unreached }

// Changes returns a channel that is closed when Members or Unanswered change. Get the channel
// first, then call them.
func (g *Gossip) Changes() <-chan struct{} { return g.view.Load().changed }

// pump continuously drains Serf's events. Serf sends them while it holds its member lock, and blocks when the channel
// is full. So pump must never call a method that takes that lock, such as Serf.Members. It treats an event only as a
// signal that something changed.
func (g *Gossip) pump() {
	defer close(g.pumpDone)
	if g.switches.held != nil {
		<-g.switches.held
	}
	for {
		select {
		case <-g.events:
			wait.Wake(g.dirty)
		case <-g.stopPump:
			for {
				select {
				case <-g.events:
				default:
					return
				}
			}
		}
	}
}

// refresh publishes the members that Serf knows, if they changed.
func (g *Gossip) refresh() {
	if !g.viewMu.TryLock() {
		return // readdress asks for a refresh when it is done
	}
	defer g.viewMu.Unlock()
	// Read g.responded before the members, so that the list includes every member that a responding address reported.
	unreached := g.unreached()
	known := g.serf().Members()
	members := make([]Member, 0, len(known))
	for _, m := range known {
		if x, err := memberOf(m); err == nil { // guard has already reported members with invalid tags
			members = append(members, x)
		}
	}
	sortMembers(members)
	g.hintAddresses(members)
	old := g.view.Load()
	if slices.Equal(old.members, members) && slices.Equal(old.unreached, unreached) {
		return
	}
	g.view.Store(&view{members: members, unreached: unreached, changed: make(chan struct{})})
	g.metrics.setMembers(members)
	// Close last, or a woken reader could find the old view and its closed channel again.
	close(old.changed)
}

// isAliveAt reports whether a live member has that gossip address.
func (g *Gossip) isAliveAt(addr string) bool {
	return slices.ContainsFunc(g.serf().Members(), func(m serf.Member) bool {
		return m.Status == serf.StatusAlive && gossipAddr(&m) == addr
	})
}

// hasLiveOthers reports whether another member is alive.
func (g *Gossip) hasLiveOthers() bool {
	return slices.ContainsFunc(g.serf().Members(), func(m serf.Member) bool {
		return m.Name != g.id && m.Status == serf.StatusAlive
	})
}

// hasLiveNode reports whether a storage node other than this member is alive.
func (g *Gossip) hasLiveNode() bool {
	return slices.ContainsFunc(g.serf().Members(), func(m serf.Member) bool {
		return m.Name != g.id && m.Status == serf.StatusAlive && Role(m.Tags[tagRole]) == RoleStorage
	})
}
