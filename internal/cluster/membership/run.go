package membership

import (
	"context"
)

// Run keeps Members current, announces the tags, and joins the configured addresses. It joins them again whenever no
// other node is alive. It blocks until ctx ends or Close is called, and then returns nil. If this process has to
// yield to another one with the same id, Run returns a *ConflictError. The member responds to gossip until Close. Call Run
// once.
func (g *Gossip) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// These goroutines may block in network calls that take no context. Only Close can interrupt those calls, so Close
	// waits for the goroutines and Run does not.
	for _, work := range []func(context.Context){g.keepJoined, g.keepTagged, g.handleClaims, g.keepSnapshot, g.watchUDP, g.followName} {
		if !g.beginWork() {
			return nil
		}
		go func() {
			defer g.worker.Done()
			work(ctx)
		}()
	}
	g.refresh()
	for {
		select {
		case <-g.dirty:
			g.refresh()
		case err := <-g.ended:
			return err
		case <-g.closing:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// waitFor blocks until c has a value or is closed. It returns false if ctx or g ends first.
func waitFor[T any](ctx context.Context, g *Gossip, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-g.closing:
	case <-ctx.Done():
	}
	return false
}
