package sim

import (
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/vfs"
)

// simDisk is a node's disk from one start of the node until its death. It is slow, and at times full, broken or stuck.
// Once the node has died, every operation fails.
//
// No operation takes virtual time, because many run under a mutex, and a goroutine that waits for a mutex stops
// a bubble's clock. Time passes around Raft's calls instead (simStore). A fault in the middle of a write is
// triggered by an operation; see arm.
type simDisk struct {
	mem      *memfs.FS
	fs       vfs.FS
	onRemove func(path string)

	dead      atomic.Bool  // every operation fails
	low       atomic.Bool  // it reports less free space than simReserve
	full      atomic.Bool  // nothing new fits
	broken    atomic.Bool  // the next write or sync fails
	countdown atomic.Int64 // operations until trigger is called; 0 or less: not armed

	mu       sync.Mutex
	rng      *rand.Rand    // guarded by mu
	syncTime time.Duration // mean duration of a sync; guarded by mu
	frozen   chan struct{} // closed by thaw; nil: it is not frozen; guarded by mu
	armedDir string        // only operations within it count down; guarded by mu
	trigger  func()        // guarded by mu
}

func newSimDisk(mem *memfs.FS, rng *rand.Rand, syncTime time.Duration) *simDisk {
	d := &simDisk{mem: mem, rng: rng, syncTime: syncTime}
	d.fs = faultfs.Wrap(measuredFS{mem, d}, faultfs.When(func(faultfs.Op) bool { return true }, d.act))
	return d
}

const simReserve = 256 << 20

// measuredFS reports the free space of a simDisk.
type measuredFS struct {
	*memfs.FS
	d *simDisk
}

func (f measuredFS) Free(dir string) (uint64, error) {
	switch {
	case !f.d.low.Load():
		return f.FS.Free(dir)
	case f.d.full.Load():
		return 0, nil
	}
	return simReserve * 3 / 4, nil
}

// arm makes the disk run the callback in the middle of the nth operation from now on that modifies a directory.
func (d *simDisk) arm(dir string, n int, trigger func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.armedDir, d.trigger = dir, trigger
	d.countdown.Store(int64(n))
}

// act decides whether an operation fails.
func (d *simDisk) act(op faultfs.Op) (int, error) {
	if d.dead.Load() {
		return 0, syscall.EIO
	}
	switch op.Kind {
	case faultfs.Write, faultfs.Sync, faultfs.SyncDir, faultfs.Create, faultfs.Rename, faultfs.Remove, faultfs.Truncate, faultfs.Allocate:
	default:
		return -1, nil
	}
	d.mu.Lock()
	trigger, isDue := d.trigger, strings.HasPrefix(op.Path+"/", d.armedDir) && d.countdown.Add(-1) == 0
	d.mu.Unlock()
	if isDue {
		trigger()
		return 0, syscall.EIO
	}
	switch {
	case op.Kind == faultfs.Remove:
		d.onRemove(op.Path)
	case d.full.Load() && (op.Kind == faultfs.Create || op.Kind == faultfs.Allocate):
		return 0, syscall.ENOSPC
	case (op.Kind == faultfs.Write || op.Kind == faultfs.Sync) && d.broken.CompareAndSwap(true, false):
		if op.Kind == faultfs.Sync {
			// A kernel marks the pages as clean after a failed sync.
			_ = d.mem.MarkClean(op.Path)
		}
		return 0, syscall.EIO
	}
	return -1, nil
}

// wait sleeps for the duration of a durable write. If the disk is stuck, it first waits for thaw.
func (d *simDisk) wait() {
	d.mu.Lock()
	frozen := d.frozen
	took := time.Duration(d.rng.Int64N(int64(2*d.syncTime) + 1))
	if d.rng.IntN(100) == 0 {
		took *= 10
	}
	d.mu.Unlock()
	if frozen != nil {
		<-frozen
	}
	if !d.dead.Load() {
		time.Sleep(took)
	}
}

// freeze makes every write wait for thaw.
func (d *simDisk) freeze() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.frozen == nil {
		d.frozen = make(chan struct{})
	}
}

func (d *simDisk) thaw() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.frozen != nil {
		close(d.frozen)
		d.frozen = nil
	}
}

// die makes all later operations fail.
func (d *simDisk) die() {
	d.dead.Store(true)
	d.thaw()
}
