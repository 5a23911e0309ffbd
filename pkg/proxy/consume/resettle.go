package consume

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/logd-io/logd/pkg/proxy/route"
)

// Streams are rebalanced some time after a follower has joined or returned. Each picks a random delay between these two
// values, so that they do not all move at once.
const (
	resettleAfter  = 10 * time.Second
	resettleWithin = 30 * time.Second
)

// errResettle ends a fetch from one node, so that it continues at the node in reader.chosen.
var errResettle = errors.New("streams are spread again")

// home is the node that the policy has chosen for a feed. A feed that had to leave it returns
// when the node is back. Otherwise all streams that left a node for a second would stay with
// its neighbour for good. When there is a new follower, the policy chooses again.
type home struct {
	id    string       // empty: none is chosen yet
	among []string     // the followers that it was chosen from
	table *route.Table // the routing table at the last check
	at    string       // the node that the feed read from at the last check
	again time.Time    // when to look again; zero: when there is another table
}

// elsewhere returns the node to move to if it is time to leave the current node, else nil. It is called for every message.
func (h *home) elsewhere(r *reader, up route.Upstream) route.Upstream {
	if h.id == "" {
		h.choose(r.table, up)
	}
	switch {
	case h.table != r.table || h.at != up.ID():
		if h.at != up.ID() {
			h.again = time.Time{}
		}
		h.table, h.at = r.table, up.ID()
		if h.again.IsZero() && h.isUnsettled(r.table, up) {
			h.again = time.Now().Add(resettleAfter + rand.N(resettleWithin-resettleAfter))
		}
		return nil
	case h.again.IsZero() || time.Now().Before(h.again):
		return nil
	}
	h.again = time.Time{}
	if !h.isUnsettled(r.table, up) {
		return nil
	}
	var except func(id string) bool // the nodes that the policy may not choose; nil: none
	if !h.hasNewFollower(r.table) {
		except = func(id string) bool { return id != h.id }
	}
	if to, ok := r.table.PickReader(r.key, except); ok {
		h.choose(r.table, to)
		if to.ID() != up.ID() {
			return to
		}
	}
	return nil
}

func (h *home) choose(t *route.Table, up route.Upstream) {
	h.id, h.among = up.ID(), nil
	for _, f := range t.Followers {
		h.among = append(h.among, f.ID())
	}
}

// isUnsettled returns whether the policy may prefer another node to the current one.
func (h *home) isUnsettled(t *route.Table, up route.Upstream) bool {
	back := func(f route.Upstream) bool { return f.ID() == h.id }
	return h.hasNewFollower(t) || up.ID() != h.id && slices.ContainsFunc(t.Followers, back)
}

// hasNewFollower returns whether t has a follower that was absent when the home node was chosen.
func (h *home) hasNewFollower(t *route.Table) bool {
	return slices.ContainsFunc(t.Followers, func(f route.Upstream) bool { return !slices.Contains(h.among, f.ID()) })
}
