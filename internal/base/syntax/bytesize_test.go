package syntax_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/syntax"
)

func TestASizeGetsTheLargestUnitThatFits(t *testing.T) {
	for n, want := range map[uint64]string{0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 3 << 19: "1.5 MiB", 1 << 40: "1.0 TiB", 1 << 63: "8192.0 PiB"} {
		require.Equal(t, want, syntax.Size(n))
	}
	require.Equal(t, "1.5MiB", syntax.CompactSize(3<<19))
}
