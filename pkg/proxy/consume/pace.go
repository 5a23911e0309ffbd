package consume

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/pkg/proxy/route"
)

// A node says at each heartbeat that it has nothing new. The n-th open fetch of a named topic asks
// for one every n times heartbeatStep, so 10,000 idle ones cost about 500 messages a second.
const (
	heartbeat     = 250 * time.Millisecond // the shortest, and that of "default"
	heartbeatStep = 25 * time.Millisecond
	maxHeartbeat  = 30 * time.Second // the longest that nodes grant
)

// pacer gives fetches their heartbeats. A fetch with a slow one would notice late that its node
// hangs, so the pacer watches the routing table for it.
type pacer struct {
	open atomic.Int64 // fetches of named topics

	mu      sync.Mutex
	watches map[string]*watch // by the node's id; guarded by mu
}

// watch waits until fetches should leave a node.
type watch struct {
	over    context.Context //nolint:containedctx // ends when they should, or when the last has left
	end     context.CancelFunc
	fetches int // guarded by the pacer's mu
}

// begin returns the heartbeat of r's fetch from up. Until done is called, it may call leave to report that the
// table no longer lists up.
func (p *pacer) begin(r *reader, up route.Upstream, leave func()) (every time.Duration, done func()) {
	if !r.topic.isNamed() {
		return heartbeat, func() {}
	}
	every = min(max(heartbeat, time.Duration(p.open.Add(1))*heartbeatStep), maxHeartbeat)
	w := p.join(r, up)
	stop := context.AfterFunc(w.over, leave)
	return every, func() {
		stop()
		p.open.Add(-1)
		p.mu.Lock()
		defer p.mu.Unlock()
		if w.fetches--; w.fetches == 0 {
			w.end()
			if p.watches[up.ID()] == w {
				delete(p.watches, up.ID())
			}
		}
	}
}

// join counts a fetch into the watch of up, which it starts if none runs.
func (p *pacer) join(r *reader, up route.Upstream) *watch {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.watches[up.ID()]
	if w == nil || w.over.Err() != nil {
		w = new(watch)
		w.over, w.end = context.WithCancel(context.Background())
		p.watches[up.ID()] = w
		own := &reader{svc: r.svc, table: r.table}
		r.svc.relay.Go(func() { w.run(own, up) }) // after Close, the fetch ends anyway
	}
	w.fetches++
	return w
}

func (w *watch) run(r *reader, up route.Upstream) {
	defer w.end()
	for !r.shouldLeave(up) {
		select {
		case <-r.table.Superseded():
		case <-w.over.Done():
			return
		}
	}
}
