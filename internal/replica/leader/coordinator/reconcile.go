package coordinator

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// The bounds of the time between a member's heartbeats. librdkafka also uses that time as the request's timeout.
const (
	minInterval = 500 * time.Millisecond
	maxInterval = 3 * time.Second
)

// finishBeats moves the members that have sent heartbeats towards their targets. It runs at the end of a step, so that
// members which come together share an epoch.
func (g *group) finishBeats(topics *catalog.Catalog) {
	var live []acceptedBeat
	for _, b := range g.beats {
		if m := g.members.rows[b.ID]; m == nil || m.IsAway || g.Type != entry.ConsumerGroup {
			refuse(g, b.caller, errUnknownMember) // it has left later in this step
		} else {
			live = append(live, b)
		}
	}
	if len(live) == 0 {
		return
	}
	g.updateTargets(topics)
	// Members learn of changes only by heartbeats, and one change tends to follow another.
	interval := min(max(time.Since(g.changedAt)/4, minInterval), maxInterval)
	for _, b := range live {
		m := g.members.edit(b.ID)
		g.reconcile(m, b.Beat)
		respond(g, b.caller, Assigned{int32(m.Epoch), m.Assigned, interval})
	}
	if g.State == entry.GroupReconciling && g.isReconciled() {
		g.State = entry.GroupStable
	}
}

func (g *group) isReconciled() bool {
	for _, m := range g.members.rows {
		if !g.hasReachedTarget(m) {
			return false
		}
	}
	return true
}

// hasReachedTarget can compare lengths, since a member in the group's epoch holds nothing outside its target.
func (g *group) hasReachedTarget(m *member) bool {
	return m.Epoch == g.Generation && len(m.Assigned) == len(m.Target) && !m.IsAway
}

// reconcile first makes a member give up what its target lacks. Then the member gets the group's epoch, and each partition
// of its target once that is free (G7).
func (g *group) reconcile(m *member, b *Beat) {
	mayHaveLostResponse := b.IsRepeated || uint32(b.Epoch) != m.Epoch
	if mayHaveLostResponse && b.Owned == nil {
		// Clients report only changes. One would never report the loss of a partition that it has not heard of (G9).
		return
	}
	if g.hasReachedTarget(m) || b.mayOwnAny(m.Revoking) {
		return
	}
	hasRevoked := len(m.Revoking) > 0
	surplus := m.Assigned.Without(m.Target)
	m.Assigned = m.Assigned.Without(surplus)
	m.Revoking = nil
	m.revokeBy = time.Time{}
	if b.mayOwnAny(surplus) {
		m.Revoking = surplus
		if hasRevoked {
			// Fence late commits for the freed partitions (G8). The target has changed twice, so the group is still ahead.
			m.advance(m.Epoch+1, b)
		}
		return
	}
	m.advance(g.Generation, b)
	granted := g.freeAmong(m.Target.Without(m.Assigned))
	for i := range granted {
		granted[i].Since = m.Epoch
	}
	m.Assigned = m.Assigned.With(granted)
}

// mayOwnAny is false if the heartbeat shows that its member reads none of the partitions.
func (b *Beat) mayOwnAny(partitions entry.Partitions) bool {
	return len(partitions) > 0 && (b.Owned == nil || slices.ContainsFunc(partitions, b.Owned.Has))
}

// advance sets the epoch. The previous one is that of the heartbeat, since several responses in a row may get lost.
func (m *member) advance(epoch uint32, b *Beat) {
	if m.Epoch != epoch {
		m.Epoch = epoch
		m.PreviousEpoch = uint32(b.Epoch)
	}
}

// freeAmong returns a copy of the wanted partitions that no member holds.
func (g *group) freeAmong(wanted entry.Partitions) entry.Partitions {
	if len(wanted) == 0 {
		return nil
	}
	var held []entry.Partition
	for _, m := range g.members.rows {
		for _, list := range []entry.Partitions{m.Assigned, m.Revoking} {
			for _, p := range list {
				if wanted.Has(p) {
					held = append(held, p)
				}
			}
		}
	}
	slices.SortFunc(held, entry.Partition.Compare)
	return wanted.Without(held)
}
