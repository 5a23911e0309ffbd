package server

import (
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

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

// supervise runs the work function on its own goroutine and returns its result. If a send is stuck for longer than
// SendTimeout, supervise ends the stream with stuckErr, without waiting for that goroutine. It calls onEnd once, with
// the reason, when the server begins to stop or when changed access rules refuse the caller. If onEnd returns true, a
// stuck send gets at most revokedSendTimeout.
func (s *Server) supervise(snd *sender, stuckErr error, onEnd func(why error) (cut bool), work func() error) error {
	done := make(chan error, 1) // buffered, because this function may return without receiving
	s.goroutines.Go(func() { done <- work() })
	tick := time.NewTicker(max(s.cfg.SendTimeout/4, time.Millisecond))
	defer tick.Stop()
	watch := &grantWatch{s, callerOf(snd.stream.Context())}
	stop, changed, limit := s.stopping, watch.changed(), s.cfg.SendTimeout
	end := func(why error) {
		stop, changed = nil, nil
		if onEnd(why) {
			stuckErr, limit = why, min(limit, revokedSendTimeout)
			tick.Reset(max(limit/4, time.Millisecond))
		}
	}
	for {
		select {
		case err := <-done:
			return err
		case <-stop:
			end(apierr.Draining{})
		case <-changed:
			if err := watch.renew(); err != nil {
				end(err)
			} else {
				changed = watch.changed()
			}
		case <-tick.C:
			if d := snd.stuckFor(); d > limit {
				s.logger.Debug("stream ended: its receiver does not read", "stuck_for", d)
				return stuckErr
			}
		}
	}
}

// errEnded reports that a handler has returned. It never reaches a caller.
var errEnded = errors.New("the stream has ended")
