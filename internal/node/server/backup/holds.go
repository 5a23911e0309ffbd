package backup

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/replica/store/catalog"
)

const (
	// maxHolds is how many backups a node holds files for. Further ones work without a hold.
	maxHolds = 16
	// holdTimeout is how long a hold lasts without a stream. The node ends a stream whose reader has stalled, so this is
	// also about how long a backup's output may stall.
	holdTimeout = 10 * time.Minute
)

// hold keeps the files of a plan until its records are sent.
type hold struct {
	*catalog.Hold
	id      uint64            // random, so that no other node or process mistakes it for its own
	names   map[uint64]string // the plan's topics with records, by id; immutable
	streams int               // guarded by holds.mu
	expiry  *time.Timer       // has no effect while there is a stream; guarded by holds.mu
}

// holds is the holds of a node. The zero value is ready for use.
type holds struct {
	mu  sync.Mutex
	all []*hold // the most recently used comes last; guarded by mu
}

// add takes over files, and returns a hold as join does. If there are too many, it ends the one that was idle the longest.
func (x *holds) add(files *catalog.Hold, names map[uint64]string) *hold {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.all) == maxHolds {
		i := slices.IndexFunc(x.all, func(h *hold) bool { return h.streams == 0 })
		if i < 0 {
			// Every hold is in use. Ending one could fail a backup that is in flight.
			files.Release()
			return nil
		}
		x.end(x.all[i])
	}
	h := &hold{Hold: files, id: rand.Uint64() | 1, names: names, streams: 1}
	h.expiry = time.AfterFunc(holdTimeout, func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		// join does not stop the timer, so it may fire while a stream reads the files.
		if h.streams == 0 {
			x.end(h)
		}
	})
	x.all = append(x.all, h)
	return h
}

// join returns the hold with that id, or nil. It does not expire before leave.
func (x *holds) join(id uint64) *hold {
	x.mu.Lock()
	defer x.mu.Unlock()
	i := slices.IndexFunc(x.all, func(h *hold) bool { return h.id == id })
	if i < 0 {
		return nil
	}
	x.all[i].streams++
	return x.all[i]
}

// leave ends a use of h, which may be nil. Unless the backup is over, the hold waits for it to resume.
func (x *holds) leave(h *hold, isOver bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch i := slices.Index(x.all, h); {
	case i < 0:
	case isOver:
		x.end(h)
	default:
		h.streams--
		h.expiry.Reset(holdTimeout)
		x.all = append(slices.Delete(x.all, i, i+1), h)
	}
}

// end releases h; mu is held.
func (x *holds) end(h *hold) {
	h.expiry.Stop()
	h.Release()
	x.all = slices.DeleteFunc(x.all, func(o *hold) bool { return o == h })
}
