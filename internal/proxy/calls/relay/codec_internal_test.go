package relay

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"
)

// A received message takes at most about twice the memory of its bytes, whatever its size.
func TestAReceivedMessageTakesAtMostAboutTwiceItsSize(t *testing.T) {
	for size := 1; size <= 1<<20; size += 1 + size/3 {
		pieces := mem.BufferSlice{mem.SliceBuffer(make([]byte, size/2)), mem.SliceBuffer(make([]byte, size-size/2))}
		var m ReceivedMessage
		require.NoError(t, newCodec().Unmarshal(pieces, &m))
		require.Len(t, m.Bytes(), size)
		require.LessOrEqual(t, cap(m.Bytes()), 2*size+256, "a message of %d bytes", size)
		m.Free()
	}
}
