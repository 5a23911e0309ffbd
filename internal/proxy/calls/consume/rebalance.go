package consume

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/proxy/routing/route"
)

// Streams are rebalanced some time after a follower has joined or returned. Each picks a random delay between these two
// values, so that they do not all move at once.
const (
	minRebalanceDelay = 10 * time.Second
	maxRebalanceDelay = 30 * time.Second
)

// errRebalance ends a fetch from one node, so that it continues at the node in reader.chosen.
var errRebalance = errors.New("streams are rebalanced")

// homeNode is the node that the policy has chosen for a feed. A feed that had to leave it returns
// when the node is back. Otherwise all streams that left a node for a second would stay with
// its neighbour permanently. When there is a new follower, the policy chooses again.
type homeNode struct {
	id         string       // empty: none is chosen yet
	candidates []string     // the followers at the time of that choice
	table      *route.Table // the routing table at the last check
	currentID  string       // the node that the feed read from at the last check
	nextCheck  time.Time    // zero: check when the table changes
}

// moveTarget returns the node to move to if it is time to leave the current node, else nil. It is called for every
// message.
func (h *homeNode) moveTarget(r *reader, up route.Upstream) route.Upstream {
	if h.id == "" {
		h.choose(r.table, up)
	}
	switch {
	case h.table != r.table || h.currentID != up.ID():
		if h.currentID != up.ID() {
			h.nextCheck = time.Time{}
		}
		h.table = r.table
		h.currentID = up.ID()
		if h.nextCheck.IsZero() && h.canRebalance(r.table, up) {
			h.nextCheck = time.Now().Add(minRebalanceDelay + rand.N(maxRebalanceDelay-minRebalanceDelay))
		}
		return nil
	case h.nextCheck.IsZero() || time.Now().Before(h.nextCheck):
		return nil
	}
	h.nextCheck = time.Time{}
	if !h.canRebalance(r.table, up) {
		return nil
	}
	var except func(id string) bool // the nodes that the policy may not choose; nil: none
	if !h.isOutdated(r.table) {
		except = func(id string) bool { return id != h.id }
	}
	if to, ok := r.table.PickReader(r.routingKey, except); ok {
		h.choose(r.table, to)
		if to.ID() != up.ID() {
			h.currentID = to.ID() // if the move fails, the next message schedules another
			return to
		}
	}
	return nil
}

func (h *homeNode) choose(t *route.Table, up route.Upstream) {
	h.id = up.ID()
	h.candidates = nil
	for _, f := range t.Followers {
		h.candidates = append(h.candidates, f.ID())
	}
}

// canRebalance returns whether the policy may prefer another node to the current one.
func (h *homeNode) canRebalance(t *route.Table, up route.Upstream) bool {
	return h.isOutdated(t) || up.ID() != h.id && slices.ContainsFunc(t.Followers, h.is)
}

func (h *homeNode) is(f route.Upstream) bool { return f.ID() == h.id }

// isOutdated returns whether the policy should choose again: there is a new follower, or the home node is not among the
// followers of the proxy's zone.
func (h *homeNode) isOutdated(t *route.Table) bool {
	return h.hasNewFollower(t) || len(t.Local) > 0 && !slices.ContainsFunc(t.Local, h.is)
}

// hasNewFollower returns whether t has a follower that was absent when the home node was chosen.
func (h *homeNode) hasNewFollower(t *route.Table) bool {
	return slices.ContainsFunc(t.Followers, func(f route.Upstream) bool { return !slices.Contains(h.candidates, f.ID()) })
}
