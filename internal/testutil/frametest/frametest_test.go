package frametest

import (
	"bytes"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/compressed"
)

func TestExpandFindsFramesBetweenOtherBytes(t *testing.T) {
	first, second := bytes.Repeat([]byte("ab"), 1000), bytes.Repeat([]byte("cd"), 1000)
	file := slices.Concat([]byte("head"), compressed.Append(nil, first), []byte("gap"), magic, []byte("torn"), compressed.Append(nil, second))
	require.Equal(t, slices.Concat(file, first, second), Expand(file))
}
