package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/test/benchkit"
	"github.com/logd-io/logd/test/harness"
)

const (
	lagBytes       = 1 << 30
	lagRecordBytes = 4 << 10
	catchupTarget  = 0.6 // a fraction of the disk's sequential write speed
	memoryTarget   = 300 // MiB
)

// catchup stops a follower, writes 1 GiB, and measures how fast the follower gets
// it once it is back, compared with the disk's sequential write speed.
func (b *bench) catchup(ctx context.Context, w *world) error {
	var follower *harness.Node
	for _, n := range w.Nodes {
		if n != w.leader {
			follower = n
		}
	}
	conn, err := harness.Naive(w.proxy.Addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	var ratios []float64
	for range min(b.Rounds, 3) {
		if err := follower.Kill(); err != nil {
			return err
		}
		if err := fill(ctx, conn, lagBytes/lagRecordBytes, lagRecordBytes); err != nil {
			return err
		}
		leader, err := w.Stats(ctx, w.leader)
		if err != nil {
			return err
		}
		disk, err := diskSpeed(filepath.Dir(follower.DataDir))
		if err != nil {
			return err
		}
		if err := follower.Start(); err != nil {
			return err
		}
		took, err := w.timeToReach(ctx, follower, leader.GetVisible())
		if err != nil {
			return err
		}
		speed := lagBytes / took.Seconds()
		ratios = append(ratios, speed/disk)
		fmt.Printf("  a follower %d MiB behind catches up at %.0f MB/s; the disk writes %.0f MB/s\n",
			lagBytes>>20, speed/1e6, disk/1e6)
	}
	benchkit.Goal.AtLeast("catchup/disk", benchkit.MedianValue(ratios), catchupTarget, "")
	return nil
}

// timeToReach returns how long a starting node takes from its first answer until its Stats report the given position.
// After that first answer, it polls over one connection, because a handshake for each call would take a fifth of the
// CPU time from the nodes.
func (w *world) timeToReach(ctx context.Context, n *harness.Node, position uint64) (time.Duration, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, 5*time.Minute, fmt.Errorf("%s does not catch up; is the disk full?", n.Name))
	defer cancel()
	if err := harness.Until(ctx, func() error { _, err := w.Stats(ctx, n); return err }); err != nil {
		return 0, err
	}
	begun := time.Now()
	conn, err := w.Dial("admin", n)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	err = harness.Until(ctx, func() error {
		s, err := nodev1.NewNodeClient(conn).Stats(ctx, &nodev1.StatsRequest{})
		if err == nil && s.GetVisible() < position {
			return errors.New("the node is behind")
		}
		return err
	})
	return time.Since(begun), err
}

// fill writes n records on one stream.
func fill(ctx context.Context, conn grpc.ClientConnInterface, n, size int) error {
	if _, err := harness.Produce(ctx, conn, size, func(sent int) bool { return sent < n }); err != nil {
		return fmt.Errorf("fill with records of %d B: %w", size, err)
	}
	return nil
}

// diskSpeed writes a preallocated file with a sync after each MiB, and returns the bytes per second.
func diskSpeed(dir string) (speed float64, err error) {
	const total, step = 512 << 20, 1 << 20
	name := filepath.Join(dir, "disk-speed")
	f, err := vfs.OS{}.Create(name)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(name)) }()
	if err := errors.Join(f.Allocate(total), f.Sync()); err != nil {
		return 0, err
	}
	buf := make([]byte, step)
	begun := time.Now()
	for at := int64(0); at < total; at += step {
		if _, err := f.WriteAt(buf, at); err != nil {
			return 0, err
		}
		if err := f.Sync(); err != nil {
			return 0, err
		}
	}
	return total / time.Since(begun).Seconds(), nil
}

// memory measures the peak resident memory of a node with the default cache, after load of
// every kind.
func (b *bench) memory(ctx context.Context, w *world) error {
	conn, err := harness.Naive(w.proxy.Addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	for _, size := range []int{100, 1 << 10, 64 << 10} {
		n := min(b.records, (1<<30)/size)
		g, gctx := errgroup.WithContext(ctx)
		for range 4 {
			g.Go(func() error { return fill(gctx, conn, n/4, size) })
		}
		if err := g.Wait(); err != nil {
			return err
		}
	}
	leader, err := w.Stats(ctx, w.leader)
	if err != nil {
		return err
	}
	for range 3 { // consumers, while the log is longer than the caches
		err := harness.Tail(ctx, conn, 0, func(rec *logv1.Record) bool { return rec.GetOffset()+1 < leader.GetVisible() })
		if err != nil {
			return err
		}
	}
	worst := 0.0
	for _, n := range w.Nodes {
		peak, err := n.PeakMemory()
		if err != nil {
			return err
		}
		mib := float64(peak) / (1 << 20)
		fmt.Printf("  %s has had %.0f MiB resident at most\n", n.Name, mib)
		worst = max(worst, mib)
	}
	benchkit.Goal.AtMost("node-memory-MiB", worst, memoryTarget, "")
	return nil
}
