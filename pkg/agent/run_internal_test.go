package agent

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// The process ends even if a disk that hangs blocks a part of the node forever.
func TestAFatalFaultEndsTheWaitForAHungGoroutine(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		fault := errors.New("the disk hangs")
		hangs := make(chan struct{})
		fatal := make(chan error, 1)
		fatal <- fault
		begin := time.Now()
		require.ErrorIs(t, waitAll(func() error { <-hangs; return nil }, fatal), fault)
		require.Equal(t, fatalWait, time.Since(begin))
		close(hangs)

		fatal <- fault
		require.ErrorIs(t, waitAll(func() error { time.Sleep(time.Second); return fault }, fatal), fault)
		require.NoError(t, waitAll(func() error { time.Sleep(time.Minute); return nil }, nil))
	})
}
