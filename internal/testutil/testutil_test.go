package testutil_test

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

func TestEventuallyRetriesUntilTheCheckPasses(t *testing.T) {
	checks := 0
	testutil.Eventually(t, time.Minute, func() error {
		checks++
		if checks < 3 {
			return errors.New("not yet")
		}
		return nil
	})
	require.Equal(t, 3, checks)
}

func TestEventuallyOnChecksAtEachChange(t *testing.T) {
	var mu sync.Mutex
	value, changed := 0, make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 5 {
			mu.Lock()
			value++
			close(changed)
			changed = make(chan struct{})
			mu.Unlock()
		}
	}()
	testutil.EventuallyOn(t, time.Minute,
		func() <-chan struct{} { mu.Lock(); defer mu.Unlock(); return changed },
		func() error {
			mu.Lock()
			defer mu.Unlock()
			if value < 5 {
				return errors.New("not yet")
			}
			return nil
		})
	<-done
}

// fatalRecorder records a call of Fatalf instead of failing the test.
type fatalRecorder struct {
	testing.TB
	message string
}

func (f *fatalRecorder) Helper() {}
func (f *fatalRecorder) Fatalf(format string, args ...any) {
	f.message = format
	_ = args
}

func TestEventuallyFailsAtItsTimeout(t *testing.T) {
	f := &fatalRecorder{TB: t}
	testutil.Eventually(f, 20*time.Millisecond, func() error { return errors.New("never") })
	require.NotEmpty(t, f.message)
}
