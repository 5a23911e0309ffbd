package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/test/harness"
)

// restartNodes stops and restarts one node at a time, each only when all nodes are healthy. It alternates between
// leader and follower, and between kill and drain.
func (s *soak) restartNodes(ctx, load context.Context) error {
	rng := rand.New(rand.NewPCG(s.seed, 1))
	for round := 0; ; round++ {
		if !wait.SleepUnless(time.Duration(3+rng.IntN(8))*time.Second, load.Done()) {
			return nil
		}
		leader, err := s.c.Leader(ctx)
		if err != nil {
			return err
		}
		victim, what := leader, "leader"
		if round%4 >= 2 {
			what = "follower"
			for _, n := range s.c.Nodes {
				if n != leader {
					victim = n
				}
			}
		}
		if round%2 == 0 {
			err = victim.Kill()
			what = "killed the " + what
		} else {
			stopping, cancel := context.WithTimeout(ctx, time.Minute)
			err = victim.Stop(stopping)
			what = "drained the " + what
			cancel()
		}
		if err != nil {
			return fmt.Errorf("%s %s: %w", what, victim.Name, err)
		}
		s.logf("%s, %s", what, victim.Name)
		s.counts.restarts.Add(1)
		if _, err := s.c.Leader(ctx); err != nil {
			return err
		}
		if err := s.restart(ctx, victim); err != nil {
			return err
		}
	}
}

func (s *soak) restart(ctx context.Context, n *harness.Node) error {
	if err := n.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, time.Minute, fmt.Errorf("%s was not ready after a minute", n.Name))
	defer cancel()
	return s.c.NodeReady(ctx, n)
}
