package portblock

import (
	"io"
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func reserve(t *testing.T) *Block {
	t.Helper()
	b, err := Reserve()
	require.NoError(t, err)
	t.Cleanup(b.Close)
	return b
}

func TestAReservedBlockIsNotGivenOutAgain(t *testing.T) {
	_, err := reserveAt(reserve(t).First)
	require.ErrorIs(t, err, syscall.EADDRINUSE)
}

func TestABlockWithAPortInUseIsPassedOver(t *testing.T) {
	for network, listen := range map[string]func(addr string) (io.Closer, error){
		"tcp": func(addr string) (io.Closer, error) { return net.Listen("tcp", addr) },
		"udp": func(addr string) (io.Closer, error) { return net.ListenPacket("udp", addr) },
	} {
		t.Run(network, func(t *testing.T) {
			b := reserve(t)
			socket, err := listen(Addr(b.First + Size - 1))
			require.NoError(t, err)
			defer socket.Close()
			b.Close()
			_, err = reserveAt(b.First)
			require.ErrorIs(t, err, syscall.EADDRINUSE)
		})
	}
}
