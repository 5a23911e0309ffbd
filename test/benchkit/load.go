package benchkit

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// Load is the work that workers completed.
type Load struct {
	Count     int
	PerSecond float64
	P50, P99  time.Duration // percentiles of the duration of one call
}

// Run lets each worker make one call at a time for d, and waits for the last answer. The first error of a call
// stops all workers, and Run returns it.
func Run(ctx context.Context, workers int, d time.Duration, call func(ctx context.Context, worker int) error) (Load, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	took := make([][]time.Duration, workers)
	begun := time.Now()
	var wg sync.WaitGroup
	for i := range workers {
		wg.Go(func() {
			for t := time.Now(); t.Sub(begun) < d; {
				if err := call(ctx, i); err != nil {
					cancel(err)
					return
				}
				now := time.Now()
				took[i] = append(took[i], now.Sub(t))
				t = now
			}
		})
	}
	wg.Wait()
	elapsed := time.Since(begun)
	if ctx.Err() != nil {
		return Load{}, context.Cause(ctx)
	}
	return Timed(slices.Concat(took...), elapsed)
}

// Timed returns the load of calls with these durations. It sorts the slice in place.
func Timed(all []time.Duration, elapsed time.Duration) (Load, error) {
	if len(all) == 0 {
		return Load{}, errors.New("no call completed during the measurement")
	}
	slices.Sort(all)
	return Load{
		Count:     len(all),
		PerSecond: float64(len(all)) / elapsed.Seconds(),
		P50:       all[len(all)/2],
		P99:       all[len(all)*99/100],
	}, nil
}

// LoadSince returns the throughput of count records since the given time, without latencies.
func LoadSince(count int, begun time.Time) Load {
	return Load{Count: count, PerSecond: float64(count) / time.Since(begun).Seconds()}
}
