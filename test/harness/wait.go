package harness

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wait"
)

// pollInterval is the time between two checks in Until. The checked programs cannot announce
// changes.
const pollInterval = 20 * time.Millisecond

// Until calls ok() until that returns nil. If ctx ends first, the returned error includes the last error from ok().
// If ok() returns an error wrapped by Permanent, Until returns it at once.
func Until(ctx context.Context, ok func() error) error {
	var last error
	var ended *endedError
	err := wait.Poll(ctx, pollInterval, func() (bool, error) {
		last = ok()
		return last == nil || errors.As(last, &ended), nil
	})
	switch {
	case err != nil:
		return fmt.Errorf("%w; last: %w", err, last)
	case ended != nil:
		return ended.err
	}
	return nil
}

// Within is Until with a time limit. The parameter what describes the awaited condition. After a timeout, the error
// contains the limit and that description.
func Within(ctx context.Context, limit time.Duration, what string, ok func() error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("waited %s for: %s", limit, what))
	defer cancel()
	return Until(ctx, ok)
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

// Get returns the body of a page. It fails if that takes more than a second.
func Get(ctx context.Context, url string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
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
