package replica

import (
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/pkg/vfs"
)

// watchdogPeriod is how often a replica looks for an operation that hangs.
const watchdogPeriod = time.Second

// watchDisk makes a hanging operation fatal, until stop is closed. It covers every change in the data
// directory: the log, the votes, checkpoints and the offset index. It has its own goroutine, since any
// other may be the one that hangs.
func (r *Replica) watchDisk(stop <-chan struct{}) {
	ticks := wait.NewTicker(watchdogPeriod)
	defer ticks.Stop()
	w := watchdog{limit: max(3*time.Second, 4*r.cfg.Heartbeat)}
	for {
		select {
		case <-ticks.C:
			if err := w.check(r.ops.Oldest()); err != nil {
				r.failHung(err)
				return
			}
		case <-stop:
			return
		}
	}
}

// watchdog finds a write that hangs. Such a write is fatal: it would block Raft's main loop indefinitely,
// and on a leader the whole cluster.
//
// It counts its own checks, not clock time. After a process was stopped or a machine slept, a write can be
// old without hanging.
type watchdog struct {
	limit time.Duration
	op    uint64        // ID of the operation seen at the last check; 0: none
	seen  time.Duration // how long consecutive checks have seen it
}

// check records the oldest operation in progress, and returns an error if it hangs.
func (w *watchdog) check(op vfs.Op) error {
	if op.ID == 0 || op.ID != w.op {
		w.op, w.seen = op.ID, 0
		return nil
	}
	w.seen += watchdogPeriod
	if w.seen > w.limit {
		return fmt.Errorf("%s has not returned for %v", op, w.seen)
	}
	return nil
}
