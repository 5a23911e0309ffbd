package testutil

import (
	"context"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/logd-io/logd/internal/base/wait"
)

// VerifyMain runs the tests of a package and fails if a goroutine outlives them.
//
//	func TestMain(m *testing.M) { testutil.VerifyMain(m) }
func VerifyMain(m goleak.TestingM) { goleak.VerifyTestMain(m, ignoredGoroutines()...) }

// VerifyClusterMain is VerifyMain for tests whose gossip may still suspect a member at their end.
// Memberlist does not wait for the timer of a suspicion, which ends by itself.
func VerifyClusterMain(m *testing.M) {
	goleak.VerifyTestMain(m, append(ignoredGoroutines(), goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.newSuspicion.func1"))...)
}

// ignoredGoroutines returns the goroutines that may outlive any test.
func ignoredGoroutines() []goleak.Option {
	return []goleak.Option{
		// The signal package keeps these goroutines until the process ends.
		goleak.IgnoreTopFunction("os/signal.signal_recv"),
		goleak.IgnoreTopFunction("os/signal.loop"),
		// Memberlist's Shutdown does not wait for a probe in progress, which ends within its
		// interval of at most two seconds.
		goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"),
	}
}

// pollInterval is the time between two checks of a condition without an event to wait for.
const pollInterval = 5 * time.Millisecond

// Eventually calls check on the caller's goroutine until it returns nil. If that takes longer
// than timeout, it fails the test with the last error. The timeout is for a machine that hangs, not a
// claim about speed, so make it generous.
func Eventually(t testing.TB, timeout time.Duration, check func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	var last error
	passes := func() (bool, error) {
		last = check()
		return last == nil, nil
	}
	if wait.Poll(ctx, pollInterval, passes) != nil {
		t.Fatalf("not within %v: %v", timeout, last)
	}
}

// EventuallyOn is like Eventually, for state that announces its changes. Before each check it gets a channel from
// changes(), and it checks again when that channel is closed.
func EventuallyOn(t testing.TB, timeout time.Duration, changes func() <-chan struct{}, check func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	for {
		changed := changes()
		err := check()
		if err == nil {
			return
		}
		if wait.For(ctx, changed) != nil {
			t.Fatalf("not within %v: %v", timeout, err)
		}
	}
}

// Receive returns the next value of ch. If none arrives within the time limit, it fails the test with a message that
// includes the given description of the value.
func Receive[T any](t testing.TB, timeout time.Duration, ch <-chan T, what string) (v T) {
	t.Helper()
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	select {
	case v = <-ch:
	case <-deadline.C:
		t.Fatalf("not within %v: %s", timeout, what)
	}
	return v
}

// Context returns the context of the test with a time limit, for calls that could block forever
// in a broken test.
func Context(t testing.TB, timeout time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// Start calls run on a new goroutine. The returned function cancels run's context, waits for run
// and returns its error. Later calls return the same error.
func Start(ctx context.Context, run func(context.Context) error) (stop func() error) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error, 1) // 1: run's result
	go func() { done <- run(ctx) }()
	return sync.OnceValue(func() error {
		cancel()
		return <-done
	})
}

// Seed returns the number in an environment variable, or fallback if the variable is empty. It logs
// the setting that repeats the run.
func Seed(t testing.TB, variable string, fallback uint64) uint64 {
	t.Helper()
	seed := fallback
	if text := os.Getenv(variable); text != "" {
		var err error
		seed, err = strconv.ParseUint(text, 10, 64)
		if err != nil {
			t.Fatalf("%s: %v", variable, err)
		}
	}
	t.Logf("%s=%d", variable, seed)
	return seed
}
