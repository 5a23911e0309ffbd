package linger_test

import (
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/net/linger"
	"github.com/logd-io/logd/internal/testutil"
)

func TestCloseWithUnreadDataSendsNoReset(t *testing.T) {
	lis := testutil.Listen(t)
	defer lis.Close()
	conn, err := linger.Dial(t.Context(), lis.Addr().String())
	require.NoError(t, err)
	peer, err := lis.Accept()
	require.NoError(t, err)
	defer peer.Close()
	_, err = peer.Write([]byte("unread"))
	require.NoError(t, err)
	require.NoError(t, peer.(*net.TCPConn).CloseWrite())

	require.NoError(t, conn.Close())
	_, err = io.ReadAll(peer)
	require.NoError(t, err)
}
