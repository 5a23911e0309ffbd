package harness

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
)

// The bounds of the pause between two checks. The checked programs cannot announce changes.
const (
	minPause = 20 * time.Millisecond
	maxPause = 400 * time.Millisecond
)

// Until calls ok() until that returns nil. If ctx ends first, the returned error includes the last error from ok().
// If ok() returns an error wrapped by Permanent, Until returns it at once.
func Until(ctx context.Context, ok func() error) error { return poll(ctx, minPause, ok) }

// poll is Until with pauses that grow up to longest. A check may cost a handshake or a process, so constant polling
// would take the CPU from the programs that it waits for.
func poll(ctx context.Context, longest time.Duration, ok func() error) error {
	for begun := time.Now(); ; {
		last := ok()
		if last == nil {
			return nil
		}
		if ended, is := errors.AsType[*endedError](last); is {
			return ended.err
		}
		Sleep(ctx, min(max(minPause, time.Since(begun)/4), longest))
		if err := context.Cause(ctx); err != nil {
			return fmt.Errorf("%w; last: %w", err, last)
		}
	}
}

// Within is Until with a time limit and growing pauses. The parameter what describes the awaited condition. After a
// timeout, the error contains the limit and that description.
func Within(ctx context.Context, limit time.Duration, what string, ok func() error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("waited %s for: %s", limit, what))
	defer cancel()
	return poll(ctx, maxPause, ok)
}

// Sleep waits for d or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) {
	wait.SleepUnless(d, ctx.Done())
}

// Permanent wraps err so that Until stops retrying.
func Permanent(err error) error { return &endedError{err} }

type endedError struct{ err error }

func (e *endedError) Error() string { return e.err.Error() }
func (e *endedError) Unwrap() error { return e.err }

func httpOK(ctx context.Context, url string) error {
	_, err := Get(ctx, url)
	return err
}

// Get returns the body of a page. It fails if that takes more than 20 seconds.
func Get(ctx context.Context, url string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	return get(ctx, url)
}

// get returns the body of a page, or an error if its status is not OK.
func get(ctx context.Context, url string) (string, error) {
	page, err := testutil.Fetch(ctx, http.DefaultClient, url)
	if err != nil {
		return "", err
	}
	if page.Code != http.StatusOK {
		return "", fmt.Errorf("%s: %d %s: %s", url, page.Code, http.StatusText(page.Code), strings.TrimSpace(page.Body[:min(len(page.Body), 1<<10)]))
	}
	return page.Body, nil
}
