package buffers_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
)

var _ mem.BufferPool = &buffers.Pool

func TestBuffersAreUsedAgain(t *testing.T) {
	for _, n := range []int{0, 1, buffers.MinPooled, buffers.MinPooled + 1, 300_000, 4 << 20, 4<<20 + 1, 9 << 20} {
		b := buffers.Pool.Get(n)
		require.Len(t, *b, n)
		*b = (*b)[:0]
		buffers.Pool.Put(b)
		require.Len(t, *buffers.Pool.Get(n), n)
	}
}

func TestCapacityIsThatOfGet(t *testing.T) {
	for _, n := range []int{0, 2048, 2049, 4096, 4097, 4 << 20, 4<<20 + 1} {
		require.Equal(t, cap(*buffers.Pool.Get(n)), buffers.Capacity(n))
	}
}
