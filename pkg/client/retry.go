package client

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// longPoll is how long the loops of cursors and queues let the server wait for a record.
	longPoll = 20 * time.Second
	// attemptTimeout is the timeout of one attempt, so that an unresponsive server cannot block it forever.
	attemptTimeout = longPoll + 15*time.Second
	// minAttemptTimeout leaves a busy server time to respond.
	minAttemptTimeout = 3 * time.Second
	// finalCallTimeout is how long a loop that is ending keeps trying to commit or acknowledge finished work.
	finalCallTimeout = 15 * time.Second
)

// minPause is the shortest pause between two attempts to reach a server.
const minPause = 100 * time.Millisecond

// newBackoff returns the pauses between the attempts of one call.
func newBackoff() wait.Backoff { return wait.Backoff{Min: minPause, Max: time.Second} }

// canReadCursorAgain is the rule for the loops of cursors. Unlike a reader with an offset, they go on after RESUME_FAILED: the
// cluster checks the next call's token, and moves the cursor back if that record was lost.
func canReadCursorAgain(err error) bool {
	return apierr.CanRetryIdempotent(err) || apierr.ReasonOf(err) == apierr.ReasonResumeFailed
}

// never is the rule for a call that gets one attempt.
func never(error) bool { return false }

// isWorthWaiting is the rule for the first call of a loop, which also waits for its topic to be created. A new queue needs
// a topic for dead letters, so its loop also waits while too many topics are being created.
func isWorthWaiting(err error) bool {
	info, _ := apierr.From(err)
	return canReadCursorAgain(err) || info.Reason == apierr.ReasonTopicNotFound || info.Metadata[apierr.KeyLimit] == "creations_per_minute"
}

// retry makes attempts at a call until it succeeds, canRetry rejects its error, or ctx ends. It returns the last result.
func retry[T any](ctx context.Context, canRetry func(error) bool, call func(context.Context) (T, error)) (T, error) {
	return retryEvery(ctx, attemptTimeout, canRetry, call)
}

// retryEvery is retry for an urgent call. The interval limits the pauses, and also the attempts, down to minAttemptTimeout.
func retryEvery[T any](ctx context.Context, interval time.Duration, canRetry func(error) bool, call func(context.Context) (T, error)) (T, error) {
	backoff := newBackoff()
	for {
		attempt, cancel := context.WithTimeout(ctx, max(interval, minAttemptTimeout))
		res, err := call(attempt)
		cancel()
		if err == nil || !canRetry(err) {
			return res, err
		}
		if pauseAfter(ctx, err, min(backoff.Next(), max(interval, minPause))) != nil {
			return res, err
		}
	}
}

// pauseAfter sleeps after an attempt that failed with err: for the given pause, or for the retry delay in err if that
// is longer. It returns an error if ctx ends first.
func pauseAfter(ctx context.Context, err error, pause time.Duration) error {
	info, _ := apierr.From(err)
	return wait.Sleep(ctx, max(pause, info.RetryAfter()))
}

// awaitResume pauses after a stream has failed with err. It returns nil if the reader is to open the next one.
func awaitResume(ctx context.Context, err error, pause time.Duration) error {
	switch {
	case !apierr.CanRetryIdempotent(err):
		return err
	case pauseAfter(ctx, err, pause) == nil:
		return nil
	case apierr.Answered(err), apierr.Unreached(err), errors.Is(err, io.ErrUnexpectedEOF):
		return ctx.Err()
	}
	return err // the deadline of ctx itself has ended the stream
}

// withGrace returns a context that ends d after ctx does, or d from now if ctx has ended.
func withGrace(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		_ = wait.Sleep(longer, d) // fails only if longer is cancelled already
		cancel()
	})
	return longer, func() {
		stop()
		cancel()
	}
}

// millis returns d in milliseconds for a request. A duration that is too long stays too long, so the
// server refuses it.
func millis(d time.Duration) uint32 { return uint32(min(longMillis(d), 1<<32-1)) }

// longMillis is millis for a field of 64 bits.
func longMillis(d time.Duration) uint64 { return uint64(max(d.Milliseconds(), 0)) }
