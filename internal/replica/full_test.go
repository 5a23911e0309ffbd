package replica_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// needsSpace matches the operations that a full disk refuses: new file names, and writes to space that is not
// preallocated. The rest needs no space: segments are preallocated, the small files are written in place, and
// renaming a segment frees its old name.
var needsSpace = faultfs.Any(
	faultfs.Is(faultfs.Create, faultfs.Allocate),
	faultfs.All(faultfs.Is(faultfs.Write, faultfs.Rename), faultfs.Any(faultfs.Name("*.tmp"), faultfs.Name("*.off"))),
)

// fillingDisk is a disk that is full from the nth growing operation on, until freed.
type fillingDisk struct {
	n          int64
	seen       atomic.Int64
	full       atomic.Bool
	freed      atomic.Bool
	becameFull chan struct{} // closed when it gets full
	once       sync.Once
}

func (f *fillingDisk) isMatch(op faultfs.Op) bool {
	if f.freed.Load() || !needsSpace(op) || f.seen.Add(1) < f.n {
		return false
	}
	f.once.Do(func() { close(f.becameFull) })
	f.full.Store(true)
	return true
}

// runWithFullDisks runs produces, checkpoints and retention on a cluster. The disks of the given number of nodes are
// full for some seconds, from their nth growing operation on. It returns the most growing operations that one of
// these disks counted.
func runWithFullDisks(t *testing.T, n int64, nodes int, leads bool) (ops int64) {
	testutil.Bubble(t, func(t *testing.T) {
		faults := map[string]*fillingDisk{}
		var mu sync.Mutex
		var armed atomic.Bool
		c := boot(t, 3, func(cfg *replica.Config) {
			cfg.Heartbeat = 300 * time.Millisecond
			cfg.SegmentBytes, cfg.CacheBytes, cfg.CheckpointEntries = 4096, 2048, 16
			f := &fillingDisk{n: n, becameFull: make(chan struct{})}
			mu.Lock()
			faults[cfg.ID] = f
			mu.Unlock()
			id := cfg.ID
			cfg.FS = faultfs.Wrap(cfg.FS, faultfs.When(func(op faultfs.Op) bool {
				if !armed.Load() {
					return false
				}
				mu.Lock()
				f := faults[id]
				mu.Unlock()
				return f != nil && f.isMatch(op)
			}, faultfs.Fail(syscall.ENOSPC)))
		})
		p := [16]byte{1}
		for i := range 20 {
			c.produce(p, uint64(i), fmt.Sprintf("record %d", i))
		}
		// Choose the nodes whose disks get full. The leader is among them if the test case asks for that.
		l := c.leader()
		chosen := 0
		for _, x := range c.up() {
			if (x == l) != leads && nodes < 3 || chosen == nodes {
				mu.Lock()
				faults[x.id] = nil
				mu.Unlock()
				continue
			}
			chosen++
		}
		armed.Store(true)
		var freed sync.WaitGroup
		for _, f := range faults {
			if f == nil {
				continue
			}
			freed.Go(func() {
				select {
				case <-f.becameFull:
				case <-t.Context().Done():
					return
				}
				time.Sleep(3 * time.Second)
				f.freed.Store(true)
			})
		}
		for i := 20; i < 150; i++ {
			c.produce(p, uint64(i), fmt.Sprintf("record %d", i))
			if i%40 == 0 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				_ = c.leader().r.SetLowest(ctx, record.Position(i-30)) // the call may fail during a change of leader
				cancel()
			}
			time.Sleep(20 * time.Millisecond)
		}
		time.Sleep(5 * time.Second)
		for _, f := range faults {
			if f == nil {
				continue
			}
			if !f.full.Load() { // the disk saw fewer than n operations
				f.once.Do(func() { close(f.becameFull) })
			}
			ops = max(ops, f.seen.Load())
		}
		freed.Wait()
		for i := 150; i < 170; i++ {
			c.produce(p, uint64(i), fmt.Sprintf("record %d", i))
		}
		c.awaitEqual() // first, since a node that installs a checkpoint briefly shows fewer records
		for _, x := range c.up() {
			x.awaitNext(170)
			lowest, msgs := x.read()
			require.Equal(t, numbered(int(lowest), 170), msgs, x.id)
			select {
			case err := <-x.ended:
				require.Fail(t, "a full disk stopped the node", "%s: %v", x.id, err)
			default:
			}
		}
		// The records are on the disks too: the nodes restart from them after a crash.
		for _, x := range c.up() {
			require.False(t, errors.Is(x.stop(), syscall.ENOSPC))
			x.fs = x.fs.Crash(uint64(n))
			x.start()
		}
		c.awaitEqual()
		for _, x := range c.up() {
			x.awaitNext(170)
			lowest, msgs := x.read()
			require.Equal(t, numbered(int(lowest), 170), msgs, x.id)
		}
		c.close()
	})
	return ops
}

// A disk gets full at any write and has space again some seconds later: on the leader, on a follower, or on all
// nodes. No acknowledged record is lost, no node stops, and the cluster continues by itself. LOGD_FULL=1 tries
// every operation. Otherwise the seed picks some.
func TestAFullDiskAtEveryWrite(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	rng := rand.New(rand.NewPCG(uint64(simSeed(t)), 3))
	for name, tc := range map[string]struct {
		nodes int
		leads bool
	}{
		"leader": {1, true}, "follower": {1, false}, "all": {3, true},
	} {
		t.Run(name, func(t *testing.T) {
			last := runWithFullDisks(t, 1<<40, tc.nodes, tc.leads)
			require.Greater(t, last, int64(20))
			step := last/10 + 1
			if os.Getenv("LOGD_FULL") != "" {
				step = 1
			}
			runs, n := 0, 1+int64(rng.IntN(int(step)))
			for ; n <= last && !t.Failed(); n += step {
				runWithFullDisks(t, n, tc.nodes, tc.leads)
				runs++
			}
			if t.Failed() {
				t.Logf("full from operation %d on", n-step)
			}
			t.Logf("%d of %d operations", runs, last)
		})
	}
}
