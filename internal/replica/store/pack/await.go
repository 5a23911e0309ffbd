package pack

import (
	"context"
	"errors"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/manifest"
)

// Patience says what a read does about an evicted chunk that is not cached.
type Patience uint8

// With NoWait and NoRequest, the read returns a *BucketError at once.
const (
	Wait   Patience = iota
	NoWait          // it starts the request, so that a retry succeeds
	NoRequest
)

// With returns a view of the same store whose reads treat evicted chunks as p says.
func (s *Store) With(p Patience) *Store {
	if s == nil || s.remote == nil {
		return s
	}
	return &Store{s.shared, p}
}

// BucketError says that a read needs an evicted pack, and the bucket has not delivered it. It wraps ErrMissing. This
// node's own files are not at fault.
type BucketError struct {
	Cause   error           // nil: the bucket has yet to respond
	Done    <-chan struct{} // closed when a retry is worthwhile; nil without a request in flight
	Silence time.Duration   // for how long the bucket has responded to no request
	Chunk   *Chunk          // what the index says about the unread records; nil outside the reads by topic

	url string
}

func (e *BucketError) Error() string {
	if e.Cause == nil {
		return "the records are in the bucket " + e.url + ", which has yet to send them"
	}
	return "the records are in the bucket, which cannot be read now: " + e.Cause.Error()
}

func (e *BucketError) Unwrap() error { return ErrMissing }

// InBucket returns the *BucketError in err, or nil.
func InBucket(err error) *BucketError {
	e, _ := errors.AsType[*BucketError](err)
	return e
}

// IsPending reports whether err only says that the bucket has yet to respond.
func IsPending(err error) bool {
	e := InBucket(err)
	return e != nil && e.Cause == nil
}

const (
	// MaxWait is long enough for a request to succeed or fail.
	MaxWait = rangeTimeout + time.Second
	// awaitPoll lets a waiting call notice other events, such as a local job or the end of a term.
	awaitPoll = 250 * time.Millisecond
)

// Await repeats a call that reads with NoWait while its error IsPending. So the call holds no lock or memory while it waits. Await
// gives up at the limit, or early enough for the error to reach a client before the deadline of ctx.
func Await[T any](ctx context.Context, limit time.Duration, call func() (T, error)) (T, error) {
	got, err := call()
	if !IsPending(err) {
		return got, err
	}
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/5*4)
	}
	end := time.Now().Add(limit)
	for IsPending(err) && ctx.Err() == nil && time.Now().Before(end) {
		poll, cancel := context.WithTimeout(ctx, min(awaitPoll, time.Until(end)))
		_ = wait.For(poll, InBucket(err).Done) // the call finds out
		cancel()
		got, err = call()
	}
	return got, err
}

// readAhead notes that a chunk was read. If the reader goes through an evicted pack in order, it requests the following
// ranges from the bucket.
func (s *Store) readAhead(run *manifest.Run, k *Chunk) {
	files := run.Packs[k.Pack:]
	n := 0
	for n < min(len(files), 2) && s.isRemote(files[n]) {
		n++
	}
	if n > 0 {
		s.remote.readAhead(files[:n], k.At, k.At+k.Stored)
	}
}
