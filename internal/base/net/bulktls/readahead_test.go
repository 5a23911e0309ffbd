package bulktls_test

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/net/bulktls"
)

// source is a connection that counts its reads.
type source struct {
	net.Conn
	data  io.Reader
	reads int
}

func (s *source) Read(p []byte) (int, error) {
	s.reads++
	return s.data.Read(p)
}

func TestABacklogIsReadWithFewCallsAndBeforeItsError(t *testing.T) {
	want := make([]byte, 1<<20+1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	rng := rand.New(rand.NewPCG(1, 2))
	for _, data := range []io.Reader{bytes.NewReader(want), iotest.DataErrReader(bytes.NewReader(want)), iotest.HalfReader(bytes.NewReader(want))} {
		conn := bulktls.ReadAhead(&source{data: data})
		var got []byte
		var err error
		for err == nil {
			p := make([]byte, 1+rng.IntN(20_000))
			var n int
			n, err = conn.Read(p)
			got = append(got, p[:n]...)
		}
		require.ErrorIs(t, err, io.EOF)
		require.True(t, bytes.Equal(want, got))
	}

	raw := &source{data: bytes.NewReader(want)}
	_, err := io.Copy(io.Discard, bulktls.ReadAhead(raw))
	require.NoError(t, err)
	require.Less(t, raw.reads, 10)
}
