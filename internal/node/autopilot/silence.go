package autopilot

import (
	"context"
	"errors"
	"sync"
)

// ErrRefused is wrapped in an error of Config.Stats if the server responded but refused to report:
// it is alive.
var ErrRefused = errors.New("the server refused the request")

// prober checks whether the servers that gossip does not see alive also fail to respond to this node. If only
// gossip is blocked or late, a server still does its work and must not count as dead.
//
// Probes run in the background, one at a time per server, since a probe of a dead server takes long to fail. A server
// that responds with a refusal is alive. A server without a known address counts as silent: Raft cannot reach it either.
type prober struct {
	fetchStats func(ctx context.Context, id string) (Stats, error)

	wg      sync.WaitGroup
	mu      sync.Mutex
	probing map[string]bool // guarded by mu
	silent  map[string]bool // did not respond to the last probe; guarded by mu
}

func newProber(fetchStats func(ctx context.Context, id string) (Stats, error)) *prober {
	return &prober{fetchStats: fetchStats, probing: make(map[string]bool), silent: make(map[string]bool)}
}

// probe reports whether a server failed to respond to the last probe, and starts another in the background. A server that
// was never probed is not silent.
func (s *prober) probe(ctx context.Context, id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.probing[id] {
		s.probing[id] = true
		s.wg.Go(func() { // joined by wait
			_, err := s.fetchStats(ctx, id)
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.probing, id)
			s.silent[id] = err != nil && !errors.Is(err, ErrRefused)
		})
	}
	return s.silent[id]
}

// forget drops the last response of a server that gossip sees alive again.
func (s *prober) forget(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.silent, id)
}

// wait blocks until all probes have ended. The caller cancels their context first.
func (s *prober) wait() { s.wg.Wait() }
