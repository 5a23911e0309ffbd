package netlimit_test

import (
	"net"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/testutil"
)

// cpus is read at the start, as the limiter does. A bubble may lower GOMAXPROCS.
var cpus = runtime.GOMAXPROCS(0)

// startHandshake starts a fake handshake that reads one byte and then computes for a millisecond.
func startHandshake(t *testing.T, turns *netlimit.HandshakeLimiter) (peer net.Conn, finished <-chan time.Time) {
	near, far := net.Pipe()
	done := make(chan time.Time, 1)
	go func() {
		turn := turns.Begin(near)
		_, err := turn.Read(make([]byte, 1))
		if err == nil {
			time.Sleep(time.Millisecond)
		}
		done <- time.Now()
		turn.End()
		_ = turn.Close()
	}()
	t.Cleanup(func() { _ = far.Close() })
	return far, done
}

// When many handshakes compete, the earliest finish at once, and silent peers do not delay the others.
func TestHandshakesTakeTurns(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		turns := netlimit.NewHandshakeLimiter()
		var silent []net.Conn
		for range 10 * cpus {
			peer, _ := startHandshake(t, turns)
			silent = append(silent, peer)
		}
		synctest.Wait()
		began := time.Now()
		var all []<-chan time.Time
		for range 50 * cpus {
			peer, finished := startHandshake(t, turns)
			_, err := peer.Write([]byte("x"))
			require.NoError(t, err)
			synctest.Wait()
			all = append(all, finished)
		}
		for i, finished := range all {
			require.Equal(t, time.Duration(i/cpus+1)*time.Millisecond, (<-finished).Sub(began), "handshake %d", i)
		}
		for _, peer := range silent {
			_ = peer.Close()
		}
	})
}

// While many connections wait for their turn, Accept blocks. It continues when fewer wait.
func TestAcceptBlocksWhileTooManyHandshakesWait(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		turns := netlimit.NewHandshakeLimiter()
		turns.Accept() // no connection waits
		began := time.Now()
		var handshakes sync.WaitGroup
		capacity := 64 + cpus
		for range capacity + 1 {
			peer, finished := startHandshake(t, turns)
			_, err := peer.Write([]byte("x"))
			require.NoError(t, err)
			handshakes.Go(func() { <-finished })
		}
		synctest.Wait()
		turns.Accept()
		require.Equal(t, time.Millisecond, time.Since(began), "Accept blocks until the first handshakes have finished")
		handshakes.Wait()
	})
}

func TestATurnIsAConnectionAfterwards(t *testing.T) {
	near, far := net.Pipe()
	turns := netlimit.NewHandshakeLimiter()
	turn := turns.Begin(near)
	turn.End()
	go func() { _, _ = far.Write([]byte("xyz")); _ = far.Close() }()
	b := make([]byte, 3)
	_, err := turn.Read(b)
	require.NoError(t, err)
	require.Equal(t, "xyz", string(b))
	require.NoError(t, turn.Close())
}
