package server

import (
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/pkg/authz"
)

// readersLinger is how long a reader counts after its call. It covers the pauses of a client that polls.
const readersLinger = time.Minute

// Readers tracks whether clients read from a node. A leader does not announce each commit while no follower
// has readers. The zero value is ready for concurrent use.
type Readers struct {
	calls atomic.Int64              // reads under way
	last  atomic.Pointer[time.Time] // when the last one ended
}

// HasAny reports whether a read is under way, or has ended within the last minute.
func (r *Readers) HasAny() bool {
	if r.calls.Load() > 0 {
		return true
	}
	last := r.last.Load()
	return last != nil && time.Since(*last) < readersLinger
}

// begin counts a call if its method reads records. If it returns true, the caller calls end.
func (r *Readers) begin(method string) bool {
	if r == nil || !authz.IsRead(method) {
		return false
	}
	r.calls.Add(1)
	return true
}

func (r *Readers) end() {
	r.last.Store(new(time.Now()))
	r.calls.Add(-1)
}
