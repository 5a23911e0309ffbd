package proxy

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/pkg/apierr"
)

// unreadStreams bounds the streams whose clients do not read. Each makes the proxy hold a call's flow-control
// windows for as long as its client likes. A few are allowed, since a consumer may be busy with a record.
// When their number exceeds the limit, the proxy ends the streams that have been stuck longest.
//
// On the HTTP API, only the end of the stream interrupts a blocked send. So each handler runs on its own
// goroutine, and the stream can end while the handler is blocked. The gRPC server keeps the queued data until the client
// reads it or the connection closes. So the proxy closes a connection that has had many such streams.
type unreadStreams struct {
	limit int
	m     *metrics

	mu      sync.Mutex
	streams map[*watchedStream]struct{} // guarded by mu

	handlers sync.WaitGroup // the running handlers
	stuck    atomic.Int64   // the number of stuck streams at the last check
}

// maxEndedPerConn is how many streams of one connection are ended before the connection is closed. The count drops
// by one every hour.
const maxEndedPerConn = 64

// watchedStream is a stream that notes when it is in a send.
type watchedStream struct {
	grpc.ServerStream
	sendSeq atomic.Uint64 // incremented before and after each send, so it is odd during a send
	end     chan struct{} // closed to end the stream, only by unreadStreams.check
	conn    *netlimit.Conn

	lastSendSeq  uint64 // sendSeq at the last check; only unreadStreams.check uses it
	lastProgress uint64 // rpcserver.Progress at the last check; only unreadStreams.check uses it
	stuckChecks  int    // checks that found the stream in the same send; only unreadStreams.check uses it
}

func (s *watchedStream) SendMsg(m any) error {
	s.sendSeq.Add(1)
	err := s.ServerStream.SendMsg(m)
	s.sendSeq.Add(1)
	return err
}

func newUnread(limit int, m *metrics) *unreadStreams {
	return &unreadStreams{limit: limit, m: m, streams: make(map[*watchedStream]struct{})}
}

func (u *unreadStreams) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	s := &watchedStream{ServerStream: ss, end: make(chan struct{})}
	if p, ok := peer.FromContext(ss.Context()); ok {
		if held, ok := p.AuthInfo.(netlimit.ConnInfo); ok {
			s.conn, _ = held.Conn.(*netlimit.Conn)
		}
	}
	u.mu.Lock()
	u.streams[s] = struct{}{}
	u.mu.Unlock()
	done := make(chan error, 1) // buffered, since this function may have returned
	u.handlers.Go(func() {      // ends with the stream; u.wait waits for it
		done <- handler(srv, s)
		u.mu.Lock()
		delete(u.streams, s)
		u.mu.Unlock()
	})
	select {
	case err := <-done:
		return err
	case <-s.end:
		u.m.unreadEnded.Inc()
		if info.IsClientStream { // requests without a response may have taken effect
			return apierr.OutcomeUnknown{}
		}
		return overloaded()
	}
}

// check ends the longest-stuck streams beyond the limit.
func (u *unreadStreams) check() {
	u.mu.Lock()
	defer u.mu.Unlock()
	var stuck []*watchedStream
	for s := range u.streams {
		sendSeq := s.sendSeq.Load()
		if sendSeq%2 == 0 {
			continue
		}
		progress := rpcserver.Progress(s.Context())
		waitsForMemory := progress == 0 && membudget.From(s.Context()).IsWaiting() // over HTTP, a send can do that
		// A client that reads a large message slowly is not stuck, nor is one that waits for the proxy.
		if sendSeq != s.lastSendSeq || progress != s.lastProgress || waitsForMemory {
			s.lastSendSeq = sendSeq
			s.lastProgress = progress
			s.stuckChecks = 0
			continue
		}
		s.stuckChecks++
		stuck = append(stuck, s)
	}
	u.stuck.Store(int64(len(stuck)))
	if len(stuck) <= u.limit {
		return
	}
	slices.SortFunc(stuck, func(a, b *watchedStream) int { return cmp.Compare(b.stuckChecks, a.stuckChecks) })
	for _, s := range stuck[:len(stuck)-u.limit] {
		// The handler may stay blocked, and the next check would close the channel again.
		delete(u.streams, s)
		close(s.end)
		if s.conn == nil {
			continue
		}
		// An ended stream keeps its queued data, so a client could pile that up by opening new ones (X9).
		strikes := s.conn.Strike()
		if strikes == maxEndedPerConn {
			u.m.refusedConns.WithLabelValues("unread").Inc()
			_ = s.conn.Close() // gRPC notices when its read fails
		}
	}
}

// wait blocks until no handler runs. Stop the server first.
func (u *unreadStreams) wait() { u.handlers.Wait() }
