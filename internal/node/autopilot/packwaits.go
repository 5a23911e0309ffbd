package autopilot

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/replica/leader/packer"
)

const (
	// packRetryPause separates two attempts at a change that waits for packs. Packing pauses during each.
	packRetryPause = 5 * time.Second
	packLogEvery   = 12 // attempts
)

// packWaits remembers the servers whose promotion or removal waits until enough nodes have all packs.
type packWaits struct {
	mu    sync.Mutex
	waits map[string]packWait // by id; guarded by mu
}

type packWait struct {
	attempts int
	next     time.Time
}

func (w *packWaits) isDue(id string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !time.Now().Before(w.waits[id].next)
}

// postpone takes the result of an attempt, and reports whether the change has to wait for packs.
func (w *packWaits) postpone(logger hclog.Logger, change, id string, err error) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !errors.As(err, new(*packer.LackingError)) {
		delete(w.waits, id)
		return false
	}
	if w.waits == nil {
		w.waits = make(map[string]packWait)
	}
	attempts := w.waits[id].attempts
	w.waits[id] = packWait{attempts + 1, time.Now().Add(packRetryPause)}
	if attempts%packLogEvery == 0 {
		logger.Info("a change of the voters waits for packs; autopilot keeps trying", "change", change, "node", id, "why", err)
	}
	return true
}
