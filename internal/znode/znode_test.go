package znode_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/znode"
)

func TestInvalidNameIsTheFirstBadPart(t *testing.T) {
	for path, want := range map[string]string{"/": "", "//a": "", "/a/": "", "/a/./..": ".", "/..": "..", "/a b/c": "a b", "/é": "é", "/\x7f": "\x7f"} {
		name, found := znode.InvalidName(path)
		require.True(t, found, path)
		require.Equal(t, want, name, path)
	}
	_, found := znode.InvalidName("/discovery/!~/...")
	require.False(t, found)
}
