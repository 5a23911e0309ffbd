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
	mu       sync.Mutex // guards the rest
	applied  manifest.Number
	isAsking bool
	askedAt  time.Time
}

// HaveMembersSwapped reports whether each member that responds has applied this leader's last swap, and so lacks the records
// that compaction has removed. A client's session cannot ensure that: it goes by positions, and a swap takes none.
//
// One call asks the members at a time. The others report false meanwhile, since a slow member must not keep them past their deadlines.
func (p *Packer) HaveMembersSwapped(ctx context.Context) bool {
	last := p.Catalog.View().Last
	if isKnown, mayAsk := p.swaps.begin(last); !mayAsk {
		return isKnown
	}
	haveAll := true
	for _, s := range p.Statuses(ctx, p.Node.Cluster().Members) {
		haveAll = haveAll && s.Last.Compare(last) >= 0
	}
	haveAll = haveAll && ctx.Err() == nil // otherwise the members had no time to respond
	p.swaps.end(last, haveAll)
	return haveAll
}

// begin reports whether all members are known to have a swap, or else whether the caller may ask them. It must then call end.
func (w *swapWatch) begin(swap manifest.Number) (isKnown, mayAsk bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	isKnown = w.applied.Compare(swap) >= 0
	mayAsk = !isKnown && !w.isAsking && time.Since(w.askedAt) >= swapPoll
	w.isAsking = w.isAsking || mayAsk
	return isKnown, mayAsk
}

func (w *swapWatch) end(swap manifest.Number, haveAll bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isAsking = false
	w.askedAt = time.Now()
	if haveAll {
		w.applied = swap
	}
}
