package server

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/rpc/rpcserver"
	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/apierr"
)

// sender sends on one stream and records when the current send began. gRPC's Send has no deadline of its own:
// it waits for the receiver's window.
type sender struct {
	stream    grpc.ServerStream
	created   time.Time    // the time from which sendStart counts, on the monotonic clock
	sendStart atomic.Int64 // when the current send began, in ns; 0: no send is under way
}

func newSender(stream grpc.ServerStream) *sender { return &sender{stream: stream, created: time.Now()} }

func (s *sender) send(m any) error {
	s.sendStart.Store(max(1, int64(time.Since(s.created))))
	defer s.sendStart.Store(0)
	return s.stream.SendMsg(m)
}

func (s *sender) stuckFor() time.Duration {
	sendStart := s.sendStart.Load()
	if sendStart == 0 {
		return 0
	}
	return time.Since(s.created) - time.Duration(sendStart)
}

// revokedSendTimeout limits how long the last message may wait for a reader that has lost its right.
const revokedSendTimeout = time.Second

// supervised is a stream that the supervisor watches. supervisor.mu guards it.
type supervised struct {
	snd      *sender
	grant    grantWatch
	onEnd    func(why error) (cut bool) // nil once it has been called
	limit    time.Duration              // for one send
	stuckErr error
	isCut    bool // a send has been stuck for longer than limit
}

// supervisor watches all streams of a server with one goroutine, which runs only while there are streams.
type supervisor struct {
	mu        sync.Mutex
	streams   map[*supervised]struct{} // guarded by mu
	isRunning bool                     // guarded by mu
	recheck   chan struct{}            // capacity 1: makes the goroutine look at the streams
}

// supervise runs the work function and returns its result. If a send is stuck for longer than SendTimeout, supervise
// interrupts the stream and returns stuckErr. It calls onEnd once, with the reason, when the server begins to stop or
// when changed access rules refuse the caller. onEnd must not wait. If it returns true, a stuck send gets at most
// revokedSendTimeout.
func (s *Server) supervise(snd *sender, stuckErr error, onEnd func(why error) (cut bool), work func() error) error {
	st := &supervised{snd: snd, grant: grantWatch{s, callerOf(snd.stream.Context())}, onEnd: onEnd, limit: s.cfg.SendTimeout, stuckErr: stuckErr}
	s.addSupervised(st)
	err := work()
	v := &s.supervisor
	v.mu.Lock()
	defer v.mu.Unlock()
	if delete(v.streams, st); len(v.streams) == 0 && wait.IsClosed(s.stopping) {
		wait.Wake(v.recheck) // the stop waits for the goroutine
	}
	if st.isCut {
		return st.stuckErr
	}
	return err
}

// addSupervised passes st to the supervisor, and starts its goroutine if necessary.
func (s *Server) addSupervised(st *supervised) {
	v := &s.supervisor
	v.mu.Lock()
	defer v.mu.Unlock()
	v.streams[st] = struct{}{}
	if s.checkSupervised(st); st.onEnd == nil { // the stop or the change came before
		wait.Wake(v.recheck)
	}
	if !v.isRunning {
		v.isRunning = true
		s.goroutines.Go(s.runSupervisor)
	}
}

// runSupervisor checks the streams four times within their shortest limit, and after each event that may end them. It
// returns when it finds none.
func (s *Server) runSupervisor() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for stopping := s.stopping; ; {
		changed := s.authz.Changed()
		limit, ok := s.checkAllSupervised()
		if !ok {
			return
		}
		timer.Reset(max(limit/4, time.Millisecond))
		select {
		case <-timer.C:
		case <-changed:
		case <-s.supervisor.recheck:
		case <-stopping:
			stopping = nil
		}
	}
}

// checkAllSupervised checks each stream, and returns the shortest limit. If there are no streams, it returns false, and
// the supervisor counts as ended.
func (s *Server) checkAllSupervised() (limit time.Duration, ok bool) {
	v := &s.supervisor
	v.mu.Lock()
	defer v.mu.Unlock()
	limit = s.cfg.SendTimeout
	for st := range v.streams {
		s.checkSupervised(st)
		limit = min(limit, st.limit)
	}
	v.isRunning = len(v.streams) > 0
	return limit, v.isRunning
}

// checkSupervised ends st if the server stops, its caller has lost the right, or its send is stuck. supervisor.mu is held.
func (s *Server) checkSupervised(st *supervised) {
	var why error
	switch {
	case st.onEnd == nil:
	case wait.IsClosed(s.stopping):
		why = apierr.Draining{}
	case st.grant.by.grant.IsStale():
		why = st.grant.renew()
	}
	if why != nil {
		if st.onEnd(why) {
			st.stuckErr, st.limit = why, min(st.limit, revokedSendTimeout)
		}
		st.onEnd = nil
	}
	if d := st.snd.stuckFor(); d > st.limit && !st.isCut {
		s.logger.Debug("stream ended: its receiver does not read", "stuck_for", d)
		st.isCut = true
		rpcserver.Interrupt(st.snd.stream.Context())
	}
}

// errEnded reports that a handler has returned. It never reaches a caller.
var errEnded = errors.New("the stream has ended")
