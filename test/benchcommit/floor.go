package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/test/benchkit"
)

// The floor is the least time that a commit can take: one sync, one round trip between nodes, and a call that
// writes nothing. The time of that call also serves as the estimate of the round trip.
const (
	oneSync   = "a sync"
	emptyCall = "a call that writes nothing"
)

// floorParts returns contenders that measure the parts of the floor. They take turns with the produces, because
// the machine's speed changes within seconds.
func floorParts(c *cluster, dir string, d disk) []benchkit.Contender {
	return []benchkit.Contender{
		{Name: oneSync, CPU: c.cpu, Measure: func(ctx context.Context, span time.Duration) (benchkit.Load, error) {
			return d.measureSyncs(ctx, dir, span)
		}},
		{Name: emptyCall, CPU: c.cpu, Measure: func(ctx context.Context, span time.Duration) (benchkit.Load, error) {
			return benchkit.Run(ctx, 1, span, func(ctx context.Context, _ int) error {
				_, err := c.clients[toLeader][0].GetOffsets(ctx, &logv1.GetOffsetsRequest{})
				return err
			})
		}},
	}
}

// ratioToFloor returns the median, over the rounds, of the time of a produce divided by that round's floor.
func ratioToFloor(results benchkit.Results) float64 {
	var ratios []float64
	for round, produce := range results[current] {
		floor := benchkit.P50(results[oneSync][round]) + 2*benchkit.P50(results[emptyCall][round])
		ratios = append(ratios, benchkit.P50(produce)/floor)
	}
	return benchkit.MedianValue(ratios)
}

// measureSyncs measures small writes and their syncs in a preallocated file. After each sync it blocks its thread for
// d.syncDelay, as the programs from build.sh do. So the time includes the kernel's delay in waking that thread.
func (d disk) measureSyncs(ctx context.Context, dir string, span time.Duration) (_ benchkit.Load, err error) {
	name := filepath.Join(dir, "sync")
	f, err := vfs.OS{}.Create(name)
	if err != nil {
		return benchkit.Load{}, err
	}
	defer func() { err = errors.Join(err, f.Close(), os.Remove(name)) }()
	if err := errors.Join(f.Allocate(4<<20), f.Sync()); err != nil {
		return benchkit.Load{}, err
	}
	block, at := make([]byte, 256), int64(0)
	return benchkit.Run(ctx, 1, span, func(context.Context, int) error {
		_, err := f.WriteAt(block, at)
		at += int64(len(block))
		err = errors.Join(err, f.Sync())
		pause := unix.NsecToTimeval(int64(d.syncDelay))
		_, _ = unix.Select(0, nil, nil, nil, &pause) // a signal would shorten only one pause of many
		return err
	})
}
