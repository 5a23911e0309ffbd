package main

import (
	"bytes"
	"io"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"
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
