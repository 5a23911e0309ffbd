package membership

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

const (
	hedgeAfter = time.Second // a join that takes this long may have met a silent address
	maxHedges  = 8           // how many configured addresses, and how many remembered ones, are contacted meanwhile
)

// hedge contacts the other remembered and configured addresses if the join of addrs is slow and this member is still
// alone. Serf joins one address at a time, and waits many seconds for a silent one. The returned function waits for the
// extra contacts. The caller holds the g.joining token until it has called that function.
func (g *Gossip) hedge(addrs []string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var contacts sync.WaitGroup
	asked := slices.Clone(addrs[:min(len(addrs), 1)])
	// contact ignores errors: keepJoined tries each address too, and reports them.
	contact := func(others []string) {
		limit := len(asked) + maxHedges
		for _, addr := range others {
			if len(asked) < limit && !slices.Contains(asked, addr) {
				asked = append(asked, addr)
				contacts.Go(func() { _, _ = g.serf().Memberlist().Join([]string{addr}) })
			}
		}
	}
	contacts.Go(func() {
		if wait.Sleep(ctx, hedgeAfter) != nil || g.hasLiveOthers() {
			return
		}
		contact(g.rememberedAddrs()) // first, since they need no name server
		configured, _ := g.resolveAll(g.RetryJoin())
		contact(configured)
	})
	return func() {
		cancel()
		contacts.Wait()
	}
}
