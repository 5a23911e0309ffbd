package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/test/benchkit"
)

// openRate is how many calls the open loop starts per second.
const openRate = 2000

// throughProxy compares the versions through their proxies. Proxies and leaders delay a batch briefly, so that callers
// that they have just answered can add their next records. That should help a closed loop, and must not delay an open
// loop.
func (b *bench) throughProxy(ctx context.Context, d disk, clusters map[string]*cluster) error {
	for _, l := range []struct {
		name string
		run  loop
	}{{"8", closedLoop(8)}, {"64", closedLoop(64)}, {"open", openLoop}} {
		results, err := b.Compare(ctx, fmt.Sprintf("%s, proxy, %s", d.name(), l.name), columns, b.contenders(clusters, viaProxy, l.run))
		if err != nil {
			return err
		}
		name := fmt.Sprintf("%s-proxy-p50-%s", d.name(), l.name)
		results.Report(benchkit.Bound{Kind: benchkit.Goal, Name: name, Of: benchkit.P50, Us: current, Them: old, AtMost: 1})
	}
	return nil
}

// openLoop starts calls at random times, without waiting for answers. A call's time counts from its planned start.
func openLoop(ctx context.Context, d time.Duration, call func(context.Context, int) error) (benchkit.Load, error) {
	var mu sync.Mutex
	var took []time.Duration // guarded by mu
	calls, ctx := errgroup.WithContext(ctx)
	begun := time.Now()
	for i, at := 0, time.Duration(0); at < d && ctx.Err() == nil; i++ {
		planned := begun.Add(at)
		time.Sleep(time.Until(planned))
		calls.Go(func() error {
			err := call(ctx, i)
			mu.Lock()
			defer mu.Unlock()
			took = append(took, time.Since(planned))
			return err
		})
		at += time.Duration(rand.ExpFloat64() * float64(time.Second) / openRate)
	}
	if err := calls.Wait(); err != nil {
		return benchkit.Load{}, err
	}
	return benchkit.Timed(took, time.Since(begun))
}
