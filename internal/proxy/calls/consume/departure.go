package consume

import (
	"context"
	"sync"

	"github.com/logd-io/logd/internal/proxy/routing/route"
)

// departures tells streams and long polls when their node has left the routing table. They could not notice that
// themselves while the node sends nothing. One goroutine for each node follows the table, however many calls it has.
type departures struct {
	mu      sync.Mutex
	watches map[string]*watch // by the node's id; guarded by mu
}

// watch follows the routing table until the calls to one node should leave it, or the last of them has ended.
type watch struct {
	ctx    context.Context //nolint:containedctx // ends when the calls should move, or the last has ended
	cancel context.CancelFunc
	calls  int // guarded by departures.mu
}

// notify calls leave when r's call should leave the given node, unless the returned function was called before.
func (d *departures) notify(r *reader, up route.Upstream, leave func()) (done func()) {
	w := d.join(r, up)
	stop := context.AfterFunc(w.ctx, leave)
	return func() {
		stop()
		d.mu.Lock()
		defer d.mu.Unlock()
		w.calls--
		if w.calls == 0 {
			w.cancel()
			// An ended watch may have been replaced, and its successor still has calls.
			if d.watches[up.ID()] == w {
				delete(d.watches, up.ID())
			}
		}
	}
}

// join adds a call to the watch of the given node, and starts that watch if none is running.
func (d *departures) join(r *reader, up route.Upstream) *watch {
	d.mu.Lock()
	defer d.mu.Unlock()
	w := d.watches[up.ID()]
	if w == nil || w.ctx.Err() != nil {
		w = new(watch)
		w.ctx, w.cancel = context.WithCancel(context.Background())
		d.watches[up.ID()] = w
		watcher := &reader{svc: r.svc, table: r.table}
		r.svc.relay.Go(func() { w.run(watcher, up) }) // after Close, the call ends anyway
	}
	w.calls++
	return w
}

func (w *watch) run(r *reader, up route.Upstream) {
	defer w.cancel()
	for !r.hasToLeave(up) {
		select {
		case <-r.table.Superseded():
		case <-w.ctx.Done():
			return
		}
	}
}
