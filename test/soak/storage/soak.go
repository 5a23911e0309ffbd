package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/test/harness"
)

const (
	fullLength  = 10 * time.Minute
	patience    = 90 * time.Second // for whatever the cluster must do by itself
	callTimeout = 20 * time.Second
)

const nodeConfig = `
log {
  segment_size = "1MiB"
  reserve      = "16MiB"
  scrub_rate   = "16MiB"
}
retain { size = "%dMiB" }
`

// soak is one run. Writers and workers use only its proxy and fail.
type soak struct {
	options
	cluster *harness.Cluster
	proxy   *client.Client
	fail    context.CancelCauseFunc
	rand    *rand.Rand
	steady  []*topic          // written to throughout
	topics  map[string]*topic // all, including deleted ones
	counts  map[string]int    // a full-length run must leave none at 0
}

func (s *soak) run(ctx context.Context) (err error) {
	ctx, s.fail = context.WithCancelCause(ctx)
	defer s.fail(nil)
	s.topics = map[string]*topic{}
	s.counts = map[string]int{}
	s.cluster, err = harness.New(harness.Options{
		Bin: s.bin, Dir: s.dir, Heartbeat: time.Second, Hold: 3 * time.Second, NodeConfig: fmt.Sprintf(nodeConfig, clusterSize>>20),
	})
	if err != nil {
		return err
	}
	var mounted []string
	defer func() {
		err = errors.Join(cmp.Or(context.Cause(ctx), err), s.cluster.Close())
		for _, dir := range mounted {
			err = errors.Join(err, unmount(context.WithoutCancel(ctx), dir))
		}
	}()
	if s.fullDisks {
		for _, n := range s.cluster.Nodes {
			if err := mount(ctx, n.DataDir); err != nil {
				return err
			}
			mounted = append(mounted, n.DataDir)
		}
	}
	p, err := s.cluster.AddProxy("")
	if err != nil {
		return err
	}
	s.proxy, err = client.Dial(p.Addr, nil)
	if err != nil {
		return err
	}
	defer s.proxy.Close()
	if err := s.cluster.Start(); err != nil {
		return err
	}
	if err = s.load(ctx); err == nil {
		err = s.check(ctx)
	}
	return cmp.Or(err, s.report())
}

// load runs the clients while it injects faults.
func (s *soak) load(ctx context.Context) error {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	const pause = 100 * time.Millisecond
	slow := max(s.duration/1000, pause) // what is kept forever must fit on the disks
	s.steady = []*topic{
		{name: "forever", age: forever, pause: slow},
		{name: "trimmed", age: forever, pause: slow},
		{name: "keyed", hasKeys: true, pause: slow},
		{name: "by-age", age: 30 * time.Second, pause: pause},
		{name: "by-size", size: 3 << 20, pause: pause},
		{name: "shared-text", pause: pause},
		{name: "shared-random", isRandom: true, pause: pause},
		{name: "jobs", age: 5 * time.Second, size: 64 << 20, hasJobs: true, pause: 2 * pause},
	}
	for _, t := range s.steady {
		if err := s.create(ctx, t); err != nil {
			return err
		}
		clients.Go(func() { s.write(ctx, t) })
		if t.hasJobs {
			clients.Go(func() { s.work(ctx, t, "one") })
			clients.Go(func() { s.work(ctx, t, "two") })
		}
	}
	return s.injectFaults(ctx)
}

// injectFaults goes through all kinds in shuffled rounds.
func (s *soak) injectFaults(ctx context.Context) error {
	faults := s.faults()
	if len(faults) == 0 {
		return fmt.Errorf("no fault has %q in its name", s.only)
	}
	for _, f := range faults {
		s.counts["fault: "+f.name] = 0
	}
	if err := s.awaitProduces(ctx); err != nil {
		return err
	}
	for i, began := 0, time.Now(); time.Since(began) < s.duration; i++ {
		s.rand = rand.New(rand.NewPCG(s.seed, uint64(i))) // the timing of one fault must not change the next
		if i%len(faults) == 0 {
			s.rand.Shuffle(len(faults), func(a, b int) { faults[a], faults[b] = faults[b], faults[a] })
		}
		f := faults[i%len(faults)]
		s.pause(ctx, 2*time.Second)
		say("%s", f.name)
		if err := steps(ctx, f.inject, s.awaitProduces, s.check); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
		s.counts["fault: "+f.name]++
	}
	return nil
}

func (s *soak) report() (err error) {
	for _, t := range s.topics {
		s.counts["records acknowledged"] += int(t.acked)
	}
	for _, name := range slices.Sorted(maps.Keys(s.counts)) {
		say("%9d  %s", s.counts[name], name)
		if s.counts[name] == 0 && s.duration >= fullLength && s.only == "" {
			err = errors.Join(err, fmt.Errorf("never happened: %s", name))
		}
	}
	return err
}

func (s *soak) pause(ctx context.Context, longest time.Duration) {
	harness.Sleep(ctx, time.Duration(s.rand.Int64N(int64(longest))))
}

func steps(ctx context.Context, all ...func(context.Context) error) error {
	for _, step := range all {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// retry repeats f until it succeeds. All processes must be running.
func (s *soak) retry(ctx context.Context, what string, f func(context.Context) error) error {
	return harness.Within(ctx, patience, what, func() error {
		for _, p := range s.cluster.Processes() {
			if !p.IsRunning() {
				return harness.Permanent(fmt.Errorf("%s has ended:\n%s", p.Name, p.Tail(10)))
			}
		}
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return f(ctx)
	})
}

// manage repeats f on the leader until it succeeds.
func (s *soak) manage(ctx context.Context, what string, f func(context.Context, *client.Client) error) error {
	return s.retry(ctx, what, func(ctx context.Context) error {
		leader, err := s.cluster.Leader(ctx)
		if err != nil {
			return err
		}
		c, err := s.dial(leader)
		if err != nil {
			return err
		}
		defer c.Close()
		return f(ctx, c)
	})
}

func (s *soak) dial(n *harness.Node) (*client.Client, error) {
	conf, err := s.cluster.TLS("admin", n, tlsconf.ALPNgRPC)
	if err != nil {
		return nil, err
	}
	return client.Dial(n.RPC, conf)
}
