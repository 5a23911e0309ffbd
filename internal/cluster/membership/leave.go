package membership

import (
	"fmt"
	"time"
)

// leaveJoinTimeout is how long Leave waits before it ends a join in progress. A join that reaches a
// member takes less.
const leaveJoinTimeout = 2 * time.Second

// Leave tells the others that this member leaves permanently, and blocks for a few seconds until the
// news has spread. A node that only restarts must not call it. Close comes after Leave.
func (g *Gossip) Leave() error {
	if !g.beginWork() {
		return ErrClosed
	}
	defer g.worker.Done()
	timer := time.NewTimer(leaveJoinTimeout)
	defer timer.Stop()
	select {
	case g.joining <- struct{}{}:
	case <-timer.C:
		// End the join instead of overtaking it. A join after the leave would announce this member as alive again.
		g.transport.endDials()
		g.joining <- struct{}{}
	}
	defer func() { <-g.joining }()
	if err := g.serf().Leave(); err != nil {
		return fmt.Errorf("leave gossip: %w", err)
	}
	return nil
}

// Forget makes all members treat a failed member as one that left: they stop trying to reach it,
// and no longer count it as missing. If it is alive after all, it appears again. Forget blocks
// for seconds, until the news has spread.
func (g *Gossip) Forget(id string) error {
	if !g.beginWork() {
		return ErrClosed
	}
	defer g.worker.Done()
	if err := g.serf().RemoveFailedNode(id); err != nil {
		return fmt.Errorf("forget %s in gossip: %w", id, err)
	}
	return nil
}
