package scan

import (
	"context"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

// GrowthInterval is how often a reader looks for new partitions. Servers do not announce them.
const GrowthInterval = time.Second

// FollowPartitions runs follow in a goroutine for each of count partitions, and for each that the topic gets later. It ends all
// of them when one fails. probe makes a call that the bare name refuses with the count.
func FollowPartitions(ctx context.Context, count uint32, probe func(context.Context) error, follow func(context.Context, uint32) error) error {
	var followers sync.WaitGroup
	defer followers.Wait()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var started uint32
	for {
		for ; started < count; started++ {
			partition := started
			followers.Go(func() { stop(follow(ctx, partition)) })
		}
		if wait.Sleep(ctx, GrowthInterval) != nil {
			return context.Cause(ctx)
		}
		// Any other error passes, or ends the followers too.
		if refusal, ok := AsPartitioned(probe(ctx)); ok {
			count = refusal.Partitions
		}
	}
}
