package replica_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/suite"
)

// awaitDeposed waits until n no longer leads, or until its disk hangs because another node has already begun a term.
func (n *node) awaitDeposed(hung <-chan struct{}) {
	n.c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	for {
		changed := n.r.Changes()
		if wait.IsClosed(hung) {
			return
		}
		if n.r.View().State != replica.StateLeader {
			return
		}
		require.NoError(n.c.t, waitAny(ctx, []<-chan struct{}{changed, hung}), "deposed")
	}
}

// I14: if any operation hangs on the leader's disk, that node stops, and the others elect a leader and
// continue. When the disk recovers, no write that hung is acknowledged, and the node can be opened again. The
// test takes real time: a goroutine that waits for the lock of a hung goroutine keeps virtual time from
// passing.
func TestAnyHungOperationEndsTheNode(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	is := func(kind faultfs.Kind, name string) faultfs.Predicate {
		return faultfs.All(faultfs.Is(kind), faultfs.Name(name))
	}
	for name, when := range map[string]faultfs.Predicate{
		"sync of a segment": is(faultfs.Sync, "*.free"), // the name under which it was opened
		"preallocation":     is(faultfs.Allocate, "*.free"),
		"durable end":       is(faultfs.Write, "durable-end"),
		"offset index":      is(faultfs.Write, "*.off"),
		"checkpoint":        is(faultfs.Sync, "*.ckp.tmp"),
		"directory":         faultfs.Is(faultfs.SyncDir),
		"free space":        faultfs.Is(faultfs.Free),
		"votes":             is(faultfs.Sync, "raft-state"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			hang := faultfs.NewHang()
			c, n, on := bootWithFaultyLeader(t, when, hang.Act)
			t.Cleanup(func() { on.Set(false); hang.Release(nil) }) // before the cluster's cleanup
			hung, ctx := make(chan struct{}), t.Context()
			go func() {
				select {
				case <-hang.Entered():
					close(hung)
				case <-ctx.Done():
				}
			}()
			on.Set(true)
			stuck, _ := n.r.Submit(batchOf("stuck"))
			if name == "votes" { // another term begins, and the node has to store it
				s := &sim{cluster: c}
				s.partition(n)
				n.awaitDeposed(hung)
				c.leader()
				s.heal()
			}
			var load sync.WaitGroup
			load.Go(func() {
				for i := 20; i < 150; i++ {
					c.produce([16]byte{1}, uint64(i), fmt.Sprintf("record %d", i))
				}
			})
			timeout := time.After(testTimeout)
			select {
			case <-hung:
			case <-timeout:
				require.Fail(t, "nothing hung")
			}
			var fatal *replica.FatalError
			select {
			case err := <-n.ended:
				require.ErrorAs(t, err, &fatal)
				require.ErrorContains(t, fatal, "has not returned")
			case <-timeout:
				require.Fail(t, "the node did not end")
			}
			load.Wait()
			r := n.detach()
			require.ErrorAs(t, r.Close(), &fatal, "Close fails while an operation hangs")
			if stuck != nil {
				<-stuck.Done()
			}
			before, crashed := r.Log().Last(), n.fs.Crash(7)
			on.Set(false)
			hang.Release(nil)
			n.fs = crashed
			n.start()
			c.awaitEqual()
			for _, x := range c.up() {
				x.awaitNext(150)
				_, msgs := x.read()
				require.Subset(t, msgs, numbered(0, 150), x.id)
			}
			require.Equal(t, before, r.Log().Last(), "the hung operation adds no entry")
		})
	}
}
