package worker

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestTheInputHoldsAValueOfAnySize(t *testing.T) {
	for _, size := range []int{0, 1, 70_000, 32 << 20} { // 32 MiB does not fit in a pipe's buffer
		value := bytes.Repeat([]byte{'x'}, size)
		in, err := prefilledStdin(value)
		require.NoError(t, err)
		info, err := in.Stat()
		require.NoError(t, err)
		if size <= 1 {
			require.Equal(t, fs.ModeNamedPipe, info.Mode().Type(), "scripts test for a pipe")
		}
		got, err := io.ReadAll(in)
		require.NoError(t, err)
		require.True(t, bytes.Equal(value, got), size)
		require.NoError(t, in.Close())
	}
}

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
