package consume

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/pkg/proxy/route"
)

// A node sends heartbeats on a fetch while it has no new records. The n-th open fetch of a named topic asks for an
// interval of n*heartbeatStep, so 10,000 idle fetches cost about 500 messages a second.
const (
	heartbeat     = 250 * time.Millisecond // the shortest interval; the topic "default" always uses it
	heartbeatStep = 25 * time.Millisecond
	maxHeartbeat  = 30 * time.Second // the longest that nodes grant
)

// pacer assigns heartbeat intervals to fetches. A fetch with a long interval would notice late that its node hangs, so
// the pacer watches the routing table on its behalf.
type pacer struct {
	open atomic.Int64 // fetches of named topics

	mu      sync.Mutex
	watches map[string]*watch // by the node's id; guarded by mu
}

// watch follows the routing table until the fetches from one node should leave it, or the last of them has ended.
type watch struct {
	ctx     context.Context //nolint:containedctx // ends when the fetches should move, or the last has ended
	cancel  context.CancelFunc
	fetches int // guarded by the pacer's mu
}

// begin returns the heartbeat interval for r's fetch from the given node. Until the returned function is called, the
// pacer may call the leave callback to report that the routing table no longer lists the node.
func (p *pacer) begin(r *reader, up route.Upstream, leave func()) (interval time.Duration, done func()) {
	if !r.topic.isNamed() {
		return heartbeat, func() {}
	}
	interval = min(max(heartbeat, time.Duration(p.open.Add(1))*heartbeatStep), maxHeartbeat)
	w := p.join(r, up)
	stop := context.AfterFunc(w.ctx, leave)
	return interval, func() {
		stop()
		p.open.Add(-1)
		p.mu.Lock()
		defer p.mu.Unlock()
		w.fetches--
		if w.fetches == 0 {
			w.cancel()
			// An ended watch may have been replaced, and its successor still has fetches.
			if p.watches[up.ID()] == w {
				delete(p.watches, up.ID())
			}
		}
	}
}

// join adds a fetch to the watch of the given node, and starts that watch if none is running.
func (p *pacer) join(r *reader, up route.Upstream) *watch {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.watches[up.ID()]
	if w == nil || w.ctx.Err() != nil {
		w = new(watch)
		w.ctx, w.cancel = context.WithCancel(context.Background())
		p.watches[up.ID()] = w
		watcher := &reader{svc: r.svc, table: r.table}
		r.svc.relay.Go(func() { w.run(watcher, up) }) // after Close, the fetch ends anyway
	}
	w.fetches++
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
