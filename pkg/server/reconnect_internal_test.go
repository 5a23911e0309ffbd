package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
)

// bufferConn is a connection that keeps the bytes written to it.
type bufferConn struct {
	net.Conn
	bytes.Buffer
}

func (c *bufferConn) Write(b []byte) (int, error) { return c.Buffer.Write(b) }
func (c *bufferConn) Read(b []byte) (int, error)  { return c.Buffer.Read(b) }

// However gRPC's frames are split into writes, and whenever the GOAWAY is requested, the client reads the
// same frames and one GOAWAY. The GOAWAY is never the first frame.
func TestAGoAwayComesBetweenFrames(t *testing.T) {
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var sent bytes.Buffer
		f := http2.NewFramer(&sent, nil)
		require.NoError(t, f.WriteSettings())
		frames := 1 + rng.IntN(6)
		for i := range frames {
			require.NoError(t, f.WriteData(uint32(2*i+1), false, make([]byte, rng.IntN(40))))
		}
		conn := new(bufferConn)
		c := &clientConn{Conn: conn, registry: new(clients)}
		requested := false
		maybeRequest := func(oneIn int) {
			if !requested && rng.IntN(oneIn) == 0 {
				requested = true
				c.requestGoAway()
			}
		}
		maybeRequest(8)
		for b := sent.Bytes(); len(b) > 0; {
			n := 1 + rng.IntN(min(len(b), 1+rng.IntN(60)))
			wrote, err := c.Write(b[:n])
			require.NoError(t, err)
			require.Equal(t, n, wrote)
			b = b[n:]
			maybeRequest(4)
		}
		maybeRequest(1)

		r := http2.NewFramer(nil, conn)
		var kinds []http2.FrameType
		data := 0
		for {
			frame, err := r.ReadFrame()
			if errors.Is(err, io.EOF) {
				break
			}
			require.NoError(t, err, "seed %d, after %v", seed, kinds)
			kinds = append(kinds, frame.Header().Type)
			switch frame := frame.(type) {
			case *http2.DataFrame:
				require.EqualValues(t, 2*data+1, frame.StreamID, "seed %d", seed)
				data++
			case *http2.GoAwayFrame:
				require.EqualValues(t, 1<<31-1, frame.LastStreamID)
				require.Equal(t, http2.ErrCodeNo, frame.ErrCode)
				require.Equal(t, "leadership has moved", string(frame.DebugData()))
			}
		}
		require.Equal(t, frames, data, "seed %d", seed)
		require.Equal(t, http2.FrameSettings, kinds[0], "seed %d: %v", seed, kinds)
		require.Len(t, kinds, 1+frames+1, "seed %d: %v", seed, kinds)
	}
}

// A client gets its GOAWAY while gRPC writes without a pause, whichever begins first.
func TestAGoAwayIsSentDuringConcurrentWrites(t *testing.T) {
	var frame bytes.Buffer
	require.NoError(t, http2.NewFramer(&frame, nil).WriteSettings())
	for i := range 100 {
		conn := new(bufferConn)
		c := &clientConn{Conn: conn, registry: new(clients)}
		var writing sync.WaitGroup
		writing.Go(func() {
			for range 50 {
				_, err := c.Write(frame.Bytes())
				require.NoError(t, err)
			}
		})
		c.requestGoAway()
		writing.Wait()
		require.Contains(t, conn.String(), "leadership has moved", fmt.Sprint("round ", i))
	}
}
