package produce

import (
	"fmt"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
)

// holdTracker tracks the periods in which produces wait because no leader makes progress. Such a period counts as one
// hold, however many principals and records wait.
type holdTracker struct {
	mu          sync.Mutex
	stalled     int     // appenders whose leader makes no progress; guarded by mu, like the fields below
	began       int64   // when the first of them stalled; 0: none has
	waiting     int     // records that the appenders had when they stalled
	heldAtStart float64 // the value of metrics.held when the first appender stalled
}

// setStalled records the time since which the leader has made no progress. The time 0 means that the leader makes
// progress. An appender that is already stalled keeps its earlier time. a.mu is held.
func (a *appender) setStalled(at int64) {
	if (a.stalledSince == 0) == (at == 0) {
		return
	}
	a.stalledSince = at
	if at == 0 {
		a.svc.holds.end(a.svc)
		return
	}
	a.svc.holds.begin(a.svc, at, a.queue.n+a.recordsInFlight())
}

func (h *holdTracker) begin(svc *Service, at int64, records int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stalled++
	if h.stalled == 1 {
		h.began = at
		h.waiting = 0
		h.heldAtStart = relay.Value(svc.metrics.held)
	}
	h.waiting += records
}

func (h *holdTracker) end(svc *Service) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stalled--
	if h.stalled > 0 {
		return
	}
	held := h.records(svc)
	took := time.Duration(svc.now() - h.began)
	h.began = 0
	if held == 0 {
		return // a stream ended while no client waited
	}
	svc.cfg.Events.Add(events.Event{
		Kind: "hold", Severity: events.Warning, Count: held,
		Text: fmt.Sprintf("held %s for %v", formatProduces(held), formatDuration(took)),
	})
}

// records returns how many records were held so far. mu is held.
func (h *holdTracker) records(svc *Service) uint64 {
	return uint64(h.waiting) + uint64(relay.Value(svc.metrics.held)-h.heldAtStart)
}

// Holding returns for how long produces have been waiting for a leader to make progress, and
// how many were held so far. Both are 0 if none waits. It does not block.
func (svc *Service) Holding() (since time.Duration, records uint64) {
	h := &svc.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.began == 0 {
		return 0, 0
	}
	records = h.records(svc)
	if records == 0 {
		return 0, 0
	}
	return time.Duration(svc.now() - h.began), records
}

func formatProduces(n uint64) string {
	if n == 1 {
		return "1 produce"
	}
	return fmt.Sprintf("%d produces", n)
}

// formatDuration formats d for the text of an event.
func formatDuration(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", max(d.Milliseconds(), 1))
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
