package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

const (
	moveProducers = 16
	moveTarget    = 5 // the longest allowed time without an acknowledgement, in heartbeat timeouts
	settleAcks    = 200
)

// ackTracker notes when records are acknowledged.
type ackTracker struct {
	mu      sync.Mutex
	n       int           // guarded by mu
	last    time.Time     // the time of the newest acknowledgement; guarded by mu
	longest time.Duration // the longest gap between two in the current step; guarded by mu
	err     error         // the first error of each producer, joined; guarded by mu
}

func (a *ackTracker) record(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err != nil {
		a.err = errors.Join(a.err, err)
		return
	}
	a.n++
	now := time.Now()
	a.longest = max(a.longest, now.Sub(a.last))
	a.last = now
}

// produce runs producers until ctx ends. Each writes one record at a time.
func (a *ackTracker) produce(ctx context.Context, conn grpc.ClientConnInterface) {
	var wg sync.WaitGroup
	for range moveProducers {
		wg.Go(func() {
			client := logv1.NewLogClient(conn)
			for ctx.Err() == nil {
				_, err := client.Produce(context.WithoutCancel(ctx), &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("probe")}})
				a.record(err)
				if err != nil {
					return
				}
			}
		})
	}
	wg.Wait()
}

// more waits for n acknowledgements.
func (a *ackTracker) more(ctx context.Context, n int) error {
	a.mu.Lock()
	want := a.n + n
	a.mu.Unlock()
	return harness.Until(ctx, func() error {
		a.mu.Lock()
		defer a.mu.Unlock()
		switch {
		case a.err != nil:
			return harness.Permanent(fmt.Errorf("a naive client saw an error: %w", a.err))
		case a.n < want:
			return fmt.Errorf("%d of %d acknowledgements", a.n, want)
		}
		return nil
	})
}

// step is one operation on a cluster under load.
type step struct {
	name string
	do   func(context.Context) error
}

// measureSteps returns a figure that measures the longest time without an acknowledgement in each step of plan.
// Each round uses a new cluster.
func (b *bench) measureSteps(name string, plan func(*world) []step) func(context.Context) error {
	return func(ctx context.Context) error {
		worst := 0.0
		for range b.Rounds {
			err := b.withCluster(func(ctx context.Context, w *world) (err error) {
				conn, err := harness.Naive(w.proxy.Addr)
				if err != nil {
					return err
				}
				defer func() { err = errors.Join(err, conn.Close()) }()
				a := &ackTracker{last: time.Now()}
				load, stop := context.WithCancel(ctx)
				ended := make(chan struct{})
				go func() { // joined below
					defer close(ended)
					a.produce(load, conn)
				}()
				defer func() { stop(); <-ended }()
				if err := a.more(ctx, settleAcks); err != nil {
					return err
				}
				for _, s := range plan(w) {
					a.mu.Lock()
					a.longest = 0
					a.mu.Unlock()
					if err := s.do(ctx); err != nil {
						return fmt.Errorf("%s: %w", s.name, err)
					}
					if err := a.more(ctx, settleAcks); err != nil {
						return fmt.Errorf("%s: %w", s.name, err)
					}
					a.mu.Lock()
					longest := a.longest
					a.mu.Unlock()
					fmt.Printf("  %s: %s: longest time without an acknowledgement %s\n", name, s.name, longest.Round(time.Millisecond))
					worst = max(worst, float64(longest)/float64(defaultHeartbeat))
				}
				return nil
			})(ctx)
			if err != nil {
				return err
			}
		}
		benchkit.Goal.AtMost(name+"-worst-heartbeats", worst, moveTarget, "")
		return nil
	}
}

func (w *world) restart(n *harness.Node) step {
	return step{"restart of " + n.Name, func(ctx context.Context) error {
		if err := n.Stop(ctx); err != nil {
			return err
		}
		if err := n.Start(); err != nil {
			return err
		}
		return w.NodeReady(ctx, n)
	}}
}

// rollingRestartSteps returns steps that restart every node.
func rollingRestartSteps(w *world) (steps []step) {
	for _, n := range w.Nodes {
		steps = append(steps, w.restart(n))
	}
	return steps
}

// replaceAllSteps returns steps that replace every node by a new one.
func replaceAllSteps(w *world) (steps []step) {
	for _, n := range w.Nodes {
		steps = append(steps, step{"a node joins", w.join}, step{"removal of " + n.Name, func(ctx context.Context) error { return w.Retire(ctx, n) }})
	}
	return steps
}

// growAndShrinkSteps returns steps that grow the cluster from three nodes to five, then remove the leader and a
// follower.
func growAndShrinkSteps(w *world) []step {
	leader := func(ctx context.Context) error {
		n, err := w.Leader(ctx)
		if err != nil {
			return err
		}
		return w.Retire(ctx, n)
	}
	retireFollower := func(ctx context.Context) error {
		l, err := w.Leader(ctx)
		if err != nil {
			return err
		}
		for _, n := range w.Nodes {
			if n != l && n.IsRunning() {
				return w.Retire(ctx, n)
			}
		}
		return errors.New("no follower runs")
	}
	return []step{{"a fourth node joins", w.join}, {"a fifth node joins", w.join}, {"removal of the leader", leader}, {"removal of a follower", retireFollower}}
}

// join is Join as a step.
func (w *world) join(ctx context.Context) error {
	_, err := w.Join(ctx)
	return err
}
