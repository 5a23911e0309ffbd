package read

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/server/call"
)

// The memory of a frame is reused only after gRPC has written it. The test reads the frame's pieces to their
// end while another read asks for a buffer.
func TestAReadBufferIsReusedOnlyAfterItIsWritten(t *testing.T) {
	var r Buffer
	b := r.Get(100_000)
	require.Len(t, b, 100_000)
	for i := range b {
		b[i] = byte(i)
	}
	out, err := call.Codec{}.Marshal(&call.Frame{Out: [][]byte{[]byte("head"), b[:60_000], b[60_000:], []byte("tail")}, OutBuffer: r.buf})
	require.NoError(t, err)
	reader := out.Reader() // takes its own references, as the transport does
	out.Free()

	var second Buffer
	other := second.Get(100_000)
	clear(other) // this would be the first buffer's memory if that had been freed
	got := make([]byte, reader.Remaining())
	n, err := reader.Read(got)
	require.NoError(t, err)
	require.Equal(t, len(got), n)
	require.Equal(t, "head", string(got[:4]))
	require.Equal(t, b, got[4:len(got)-4])
	for i := range b {
		require.Equal(t, byte(i), b[i])
	}
	require.NoError(t, reader.Close())
	second.Free()
	require.Nil(t, second.buf)
}
