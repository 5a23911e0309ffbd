package bulktls_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/net/bulktls"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// socket is the connection underneath a TLS client. It records the size of each write.
type socket struct {
	net.Conn
	writes []int
	failAt int // the number of the write that fails, from 1; 0: none
}

func (s *socket) Write(p []byte) (int, error) {
	s.writes = append(s.writes, len(p))
	if len(s.writes) == s.failAt {
		return 0, syscall.ECONNRESET
	}
	return s.Conn.Write(p)
}

// link is a client and a server of crypto/tls on a pipe without a buffer.
type link struct {
	client, server net.Conn
	socket         *socket
}

// onLink runs test in virtual time, where waiting for a byte that never comes is a failure.
func onLink(t *testing.T, test func(*testing.T, link)) {
	testutil.Bubble(t, func(t *testing.T) {
		node := tlstest.NewCA(t, "prod").Source(t, tlsconf.RoleStorage, "n1")
		near, far := net.Pipe()
		defer near.Close()
		defer far.Close()
		server := tls.Server(far, node.Server([]string{tlsconf.ALPNRaft}, tlsconf.RoleStorage))
		go func() { assert.NoError(t, server.Handshake()) }()
		s := &socket{Conn: near}
		client, err := bulktls.Client(t.Context(), s, node.Client(tlsconf.ALPNRaft, tlsconf.RoleStorage, "n1"))
		require.NoError(t, err)
		synctest.Wait()
		s.writes = nil
		test(t, link{client, server, s})
	})
}

// write begins a Write of p at the client, and returns the channel of its error.
func (l link) write(p []byte) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := l.client.Write(p)
		done <- err
	}()
	return done
}

// transfer checks that one Write of size bytes reaches the server. It returns the sizes of the socket's writes.
func (l link) transfer(t *testing.T, size int) []int {
	t.Helper()
	sent, got := make([]byte, size), make([]byte, size)
	_, _ = rand.Read(sent) // never fails
	l.socket.writes = nil
	done := l.write(sent)
	_, err := io.ReadFull(l.server, got)
	require.NoError(t, err)
	require.NoError(t, <-done)
	require.True(t, bytes.Equal(sent, got), "%d bytes", size)
	return l.socket.writes
}

// The sizes of the writes lie near the boundaries of a TLS record and of the buffer. TLS begins with small records,
// which grow.
func TestEveryWriteArrivesWhole(t *testing.T) {
	const record = 16 << 10
	onLink(t, func(t *testing.T, l link) {
		for _, records := range []int{0, 1, 2, 15, 16, 31} {
			for _, more := range []int{1, 21, 22, 23, 329, 330, 331, record - 1, record} {
				l.transfer(t, records*record+more)
			}
		}
	})
}

func TestALargeWriteTakesFewCalls(t *testing.T) {
	onLink(t, func(t *testing.T, l link) {
		l.transfer(t, 1<<20) // records have their full size after this
		require.Len(t, l.transfer(t, 100), 1)
		require.Len(t, l.transfer(t, 100_000), 1)
		writes := l.transfer(t, 1<<20)
		require.Len(t, writes, 5)
		require.LessOrEqual(t, slices.Max(writes), 256<<10)
	})
}

func TestConcurrentWritesStayWhole(t *testing.T) {
	const size, writers = 300_000, 8
	onLink(t, func(t *testing.T, l link) {
		var writing sync.WaitGroup
		for i := range byte(writers) {
			writing.Go(func() { assert.NoError(t, <-l.write(bytes.Repeat([]byte{i}, size))) })
		}
		got := make([]byte, size)
		for range writers {
			_, err := io.ReadFull(l.server, got)
			require.NoError(t, err)
			require.Equal(t, size, bytes.Count(got, got[:1]))
		}
		writing.Wait()
	})
}

// If a write succeeded after a failed one, the byte stream would have a gap.
func TestAFailedSendFailsItsWriteAndAllLaterOnes(t *testing.T) {
	for failAt := 1; failAt <= 5; failAt++ {
		onLink(t, func(t *testing.T, l link) {
			go func() { _, _ = io.Copy(io.Discard, l.server) }() // ends with the pipe
			l.socket.failAt = failAt
			require.ErrorIs(t, <-l.write(make([]byte, 1<<20)), syscall.ECONNRESET)
			require.ErrorIs(t, <-l.write([]byte("x")), syscall.ECONNRESET)
			require.Len(t, l.socket.writes, failAt)
		})
	}
}

func TestAWriteToAPeerThatDoesNotRead(t *testing.T) {
	t.Run("ends at its deadline", func(t *testing.T) {
		onLink(t, func(t *testing.T, l link) {
			require.NoError(t, l.client.SetWriteDeadline(time.Now().Add(time.Second)))
			require.ErrorIs(t, <-l.write(make([]byte, 100_000)), os.ErrDeadlineExceeded)
		})
	})
	t.Run("ends at once when the connection closes", func(t *testing.T) {
		onLink(t, func(t *testing.T, l link) {
			done, began := l.write(make([]byte, 100_000)), time.Now()
			synctest.Wait()
			require.NoError(t, l.client.Close())
			require.ErrorIs(t, <-done, io.ErrClosedPipe)
			require.Zero(t, time.Since(began))
		})
	})
}

func TestAHandshakeWithASilentPeerEndsWithItsContext(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		node := tlstest.NewCA(t, "prod").Source(t, tlsconf.RoleStorage, "n1")
		near, far := net.Pipe()
		defer far.Close()
		_, err := bulktls.Client(testutil.Context(t, time.Second), near, node.Client(tlsconf.ALPNRaft, tlsconf.RoleStorage, "n1"))
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}
