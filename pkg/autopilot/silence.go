package autopilot

import (
	"context"
	"errors"
	"sync"
)

// ErrRefused is wrapped in an error of Config.Stats if the server answered but refused to report:
// it is alive.
var ErrRefused = errors.New("the server answered, but refused")

// silence checks whether the servers that gossip does not see alive also fail to answer this node. If only
// gossip is blocked or late, a server still does its work and must not count as dead.
//
// Probes run in the background, one at a time per server, since a probe of a dead server takes long to fail. A server
// that answers with a refusal is alive. A server without a known address counts as silent: Raft cannot reach it either.
type silence struct {
	ask func(ctx context.Context, id string) (Stats, error)

	wg     sync.WaitGroup
	mu     sync.Mutex
	asking map[string]bool // guarded by mu
	silent map[string]bool // did not answer the last probe; guarded by mu
}

func newSilence(ask func(ctx context.Context, id string) (Stats, error)) *silence {
	return &silence{ask: ask, asking: make(map[string]bool), silent: make(map[string]bool)}
}

// probe reports whether a server failed to answer the last probe, and starts another in the background. A server that
// was never probed is not silent.
func (s *silence) probe(ctx context.Context, id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.asking[id] {
		s.asking[id] = true
		s.wg.Go(func() { // joined by wait
			_, err := s.ask(ctx, id)
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.asking, id)
			s.silent[id] = err != nil && !errors.Is(err, ErrRefused)
		})
	}
	return s.silent[id]
}

// forget drops the last answer of a server that gossip sees alive again.
func (s *silence) forget(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.silent, id)
}

// wait blocks until all probes have ended. The caller cancels their context first.
func (s *silence) wait() { s.wg.Wait() }
