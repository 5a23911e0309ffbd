package packer

import (
	"context"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/replica/state/manifest"
)

// swapPoll is the shortest time between two rounds in which HaveMembersSwapped asks the members.
const swapPoll = 100 * time.Millisecond

// swapWatch remembers the newest swap that all members were found to have applied.
type swapWatch struct {
	mu      sync.Mutex // guards the rest, and is held while the members are asked
	applied manifest.Number
	askedAt time.Time
}

// HaveMembersSwapped reports whether each member that responds has applied this leader's last swap, and so lacks the records
// that compaction has removed. A client's session cannot ensure that: it goes by positions, and a swap takes none.
func (p *Packer) HaveMembersSwapped(ctx context.Context) bool {
	last := p.Catalog.View().Last
	w := &p.swaps
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.applied.Compare(last) >= 0 || time.Since(w.askedAt) < swapPoll {
		return w.applied.Compare(last) >= 0
	}
	statuses := p.Statuses(ctx, p.Node.Cluster().Members)
	w.askedAt = time.Now()
	for _, s := range statuses {
		if s.Last.Compare(last) < 0 {
			return false
		}
	}
	if ctx.Err() != nil { // the members had no time to respond
		return false
	}
	w.applied = last
	return true
}
