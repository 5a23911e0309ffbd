package main

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestWorkIgnoresADuplicateOfTheFirstSignal(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		signals := make(chan os.Signal, 2) // 2: the capacity that logd work uses
		for _, at := range []time.Duration{time.Hour, time.Hour + time.Millisecond} {
			time.AfterFunc(at, func() { signals <- syscall.SIGTERM })
		}
		time.AfterFunc(time.Hour+time.Second, func() { signals <- syscall.SIGINT })
		require.True(t, awaitFirstSignal(signals))
		require.Equal(t, syscall.SIGINT, <-signals)
		close(signals)
		require.False(t, awaitFirstSignal(signals))
	})
}
