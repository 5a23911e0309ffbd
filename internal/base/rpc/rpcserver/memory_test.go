package rpcserver_test

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"google.golang.org/grpc/credentials"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/testutil"
)

const exhausted = "8" // the code of OVERLOADED

// withBudget runs a test against a server whose memory for one use is taken until free is called. All reservations must
// end with the connection.
func withBudget(t *testing.T, taken membudget.Use, test func(t *testing.T, p *peer, b *membudget.Budget, free func())) {
	testutil.Bubble(t, func(t *testing.T) {
		cfg, b := config(), membudget.New(64<<20, nil)
		cfg.MaxMessageBytes, cfg.CallBytes = 1<<20, membudget.CallBytes
		cfg.Account = func(credentials.AuthInfo) *membudget.Account { return b.ForConn("") }
		cfg.IsEssential = func(method string) bool { return method == "/t/Describe" }
		other := b.For("").Reserve(taken)
		other.Set(48 << 20)
		p := connect(t, cfg)
		test(t, p, b, other.Release)
		other.Release()
		p.server.Close()
		for use := range membudget.Copies + 1 {
			require.Zero(t, b.Usage(use).Reserved+b.Usage(use).Waiting, "use %d", use)
		}
	})
}

func TestALargeRequestGetsItsWindowAfterItsReservation(t *testing.T) {
	withBudget(t, membudget.Requests, func(t *testing.T, p *peer, b *membudget.Budget, free func()) {
		const opening = 1<<16 - 1
		request := framed(strings.Repeat("x", 500_000))
		unary, stream, reset := p.send(p.call("Echo"), request[:opening]), p.send(p.call("Ignore"), request[:opening]), p.send(p.call("Ignore"), request[:opening])
		p.requireServing()
		require.Zero(t, p.response(unary).credit)
		require.Equal(t, 3<<16, b.Usage(membudget.Windows).Reserved)
		require.NoError(t, p.WriteRSTStream(reset, http2.ErrCodeCancel))
		time.Sleep(membudget.MaxWait)
		require.Equal(t, exhausted, p.response(unary).status())
		require.Zero(t, p.response(stream))

		free()
		require.Greater(t, p.response(stream).credit, len(request)-opening)
		require.Equal(t, "0", p.response(p.finish(stream, request[opening:])).status())
	})
}

func TestASmallCompressedRequestReservesWhatItCanBecome(t *testing.T) {
	withBudget(t, membudget.Requests, func(t *testing.T, p *peer, _ *membudget.Budget, free func()) {
		id := p.finish(p.call("Ignore", "grpc-encoding", "gzip"), gzipped(strings.Repeat("x", 500_000)))
		require.False(t, p.response(id).isOver())
		free()
		require.Equal(t, "0", p.response(id).status())
	})
}

func TestOnlyEssentialCallsPassAFullBudget(t *testing.T) {
	withBudget(t, membudget.Calls, func(t *testing.T, p *peer, _ *membudget.Budget, _ func()) {
		require.Equal(t, exhausted, p.response(p.finish(p.call("Echo"), framed(""))).status())
		require.Equal(t, "0", p.response(p.finish(p.call("Describe"), framed(""))).status())
	})
}

func TestAnUnreadResponseCountsAfterItsHandlerHasReturned(t *testing.T) {
	withBudget(t, membudget.Encoding, func(t *testing.T, p *peer, b *membudget.Budget, _ func()) {
		p.setWindow(0)
		require.False(t, p.response(p.finish(p.call("Echo"), framed(strings.Repeat("x", 50_000)))).isOver())
		require.Equal(t, 50_000, b.Usage(membudget.Responses).Reserved)
		require.Zero(t, b.Usage(membudget.Requests))
	})
}

func TestWritesAreLargeOnlyForAFastReaderWithSpareMemory(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		cfg, b := config(), membudget.New(64<<20, nil)
		cfg.Account = func(credentials.AuthInfo) *membudget.Account { return b.ForConn("") }
		p := silentPeer(t, cfg).hello()
		p.setWindow(1 << 30)
		p.grant(0, 1<<30)
		p.call("Flood")
		// waitingAfter reads so many bytes, and returns how many then wait behind the blocked write.
		waitingAfter := func(size int64) int {
			_, err := io.CopyN(io.Discard, p.conn, size)
			require.NoError(t, err)
			return p.usage().Out
		}
		require.Less(t, waitingAfter(10<<20), rpcserver.MaxOutBytes)

		waiting := waitingAfter(15 << 20)
		require.Greater(t, waiting, rpcserver.MaxOutBytes)
		require.Less(t, waiting, rpcserver.MaxLargeOutBytes)
		require.Greater(t, b.Usage(membudget.Streams).Reserved, rpcserver.MaxLargeOutBytes)

		others := b.For("").Reserve(membudget.Streams)
		others.Set(48 << 20)
		require.Less(t, waitingAfter(2<<20), rpcserver.MaxOutBytes)
		others.Release()
		require.Greater(t, waitingAfter(2<<20), rpcserver.MaxOutBytes)

		time.Sleep(3 * time.Second)
		require.Less(t, waitingAfter(2<<20), rpcserver.MaxOutBytes)
		p.server.Close()
		require.Zero(t, b.Usage(membudget.Streams).Reserved)
	})
}
