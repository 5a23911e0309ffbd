package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/test/harness"
)

// After all clients have left, the proxy may keep this many more goroutines and files than it had at the start. It
// must get there within releaseTimeout.
const (
	goroutineSlack = 30
	fileSlack      = 10
	releaseTimeout = 3 * time.Minute
)

// defaultMemorySlack is how much of the memory that the load took may remain with the proxy. The runtime returns memory
// to the system slowly.
const defaultMemorySlack = 96 << 20

// progressInterval is how often a line is written.
const progressInterval = 10 * time.Second

// errVerdict means that the cluster failed the soak.
var errVerdict = errors.New("failed")

type soak struct {
	bin, dir    string
	duration    time.Duration
	heartbeat   time.Duration
	hold        time.Duration
	memorySlack float64 // defaultMemorySlack, or more for a run too short for the runtime to return memory
	rate        int
	seed        uint64
	out         io.Writer

	began time.Time
	c     *harness.Cluster
	proxy *harness.Proxy
	ledger

	counts counts
}

func (s *soak) logf(format string, args ...any) {
	fmt.Fprintf(s.out, "%6.1fs  %s\n", time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

func (s *soak) run(ctx context.Context) error {
	s.began = time.Now()
	return harness.InDir(s.dir, "logd-soak-", s.logf, func(dir string) error { return s.runIn(ctx, dir) })
}

// runIn runs the soak with its data and logs in dir.
func (s *soak) runIn(ctx context.Context, dir string) (err error) {
	var leader *harness.Node
	s.c, s.proxy, leader, err = harness.Up(ctx, harness.Options{
		Bin: s.bin, Dir: dir, Heartbeat: s.heartbeat,
		ProxyConfig: fmt.Sprintf("produce { hold_timeout = %q }\n", s.hold.String()),
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.c.Close()) }()
	s.logf("three nodes and a proxy, %s leads; seed %d", leader.Name, s.seed)

	// Warm up, so that things that are created once and stay, such as connections and pools, do not count.
	if err := s.phase(ctx, 2*time.Second, false); err != nil {
		return err
	}
	start, err := s.awaitStableUsage(ctx)
	if err != nil {
		return err
	}
	s.logf("at the start the proxy has %s", start)

	if err := s.phase(ctx, s.duration, true); err != nil {
		return err
	}
	s.logf("the load has ended; %s", s.counts.String())
	return s.verdict(ctx, start)
}

// phase runs all clients for the duration d, and waits for each of them. If withFaults is true, it also runs a hostile
// client and restarts nodes.
func (s *soak) phase(ctx context.Context, d time.Duration, withFaults bool) error {
	// Clients stop when load ends. Their calls use ctx, so the last ones finish.
	load, stop := context.WithTimeout(ctx, d)
	defer stop()
	var wg sync.WaitGroup
	failed := make(chan error, 1) // the first error; senders never block
	spawn := func(what string, run func(ctx, load context.Context) error) {
		wg.Go(func() {
			if err := run(ctx, load); err != nil {
				select {
				case failed <- fmt.Errorf("%s: %w", what, err):
					stop()
				default:
				}
			}
		})
	}
	s.startClients(spawn)
	if withFaults {
		s.startHostile(spawn)
		spawn("node restarts", s.restartNodes)
	}
	spawn("progress", s.progress)
	wg.Wait()
	select {
	case err := <-failed:
		return err
	default:
		return ctx.Err()
	}
}

func (s *soak) progress(ctx, load context.Context) error {
	return repeat(load, progressInterval, func() error {
		v, err := s.proxyUsage(ctx)
		if err == nil {
			s.logf("%s; the proxy has %s", s.counts.String(), v)
		}
		return err
	})
}

// awaitStableUsage waits until the proxy's figures stop changing.
func (s *soak) awaitStableUsage(ctx context.Context) (v usage, err error) {
	unchanged := 0
	err = wait.Poll(ctx, time.Second, func() (bool, error) {
		now, err := s.proxyUsage(ctx)
		if err != nil {
			return false, err
		}
		if now.goroutines == v.goroutines && now.files == v.files {
			unchanged++
		} else {
			unchanged = 0
		}
		v = now
		return unchanged >= 3, nil
	})
	return v, err
}
