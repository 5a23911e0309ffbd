package membership

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/wait"
)

const (
	hedgeAfter = time.Second // a join that takes this long may have met a silent address
	maxHedges  = 8           // how many other addresses are contacted meanwhile
)

// hedge contacts the other configured addresses if the join of addrs is slow and this member is still alone. Serf joins
// one address at a time, and waits ten seconds for a silent one. The caller holds joining until it has called stop,
// which waits for those contacts.
func (g *Gossip) hedge(addrs []string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var contacts sync.WaitGroup
	contacts.Go(func() {
		if wait.Sleep(ctx, hedgeAfter) != nil || g.hasLiveOthers() {
			return
		}
		// keepJoined tries each of these addresses too, and reports the errors.
		others, _ := g.resolveAll(g.retryJoin)
		others = slices.DeleteFunc(others, func(addr string) bool { return slices.Index(addrs, addr) == 0 })
		for _, addr := range others[:min(len(others), maxHedges)] {
			contacts.Go(func() { _, _ = g.serf.Memberlist().Join([]string{addr}) })
		}
	})
	return func() {
		cancel()
		contacts.Wait()
	}
}
