package server

import (
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/node/authz"
)

// A reader counts for some time after its call.
const (
	unaryLinger  = time.Minute // covers the pauses of a client that polls
	streamLinger = time.Second // covers those of a client that opens one stream after another
)

// Readers tracks whether clients read from a node. A leader does not announce each commit to a follower
// without readers. The zero value is ready for concurrent use.
type Readers struct {
	calls      atomic.Int64              // reads in flight
	lastUnary  atomic.Pointer[time.Time] // when the last unary read ended
	lastStream atomic.Pointer[time.Time] // when the last stream ended
}

// HasAny reports whether a read is in flight, or has ended recently.
func (r *Readers) HasAny() bool {
	return r.calls.Load() > 0 || isWithin(r.lastUnary.Load(), unaryLinger) || isWithin(r.lastStream.Load(), streamLinger)
}

func isWithin(t *time.Time, d time.Duration) bool { return t != nil && time.Since(*t) < d }

// begin counts a call if its method reads records. If it returns true, the caller calls endUnary or endStream.
func (r *Readers) begin(method string) bool {
	if r == nil || !authz.IsRead(method) {
		return false
	}
	r.calls.Add(1)
	return true
}

func (r *Readers) endUnary()  { r.end(&r.lastUnary) }
func (r *Readers) endStream() { r.end(&r.lastStream) }

func (r *Readers) end(last *atomic.Pointer[time.Time]) {
	// Store the time first, or HasAny could see neither the call nor its end.
	last.Store(new(time.Now()))
	r.calls.Add(-1)
}
