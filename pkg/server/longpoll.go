package server

import (
	"context"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/dispatch"
)

// A wait ends early, so that its empty answer arrives in time. The margin is a tenth of the time that the
// call has left, within these bounds.
const (
	minAnswerMargin = 20 * time.Millisecond
	maxAnswerMargin = time.Second
)

// pollAnswer is the answer of a call that reads from a cursor or a queue.
type pollAnswer struct {
	response []byte
	read     int // bytes of its records
	position record.Position
}

// longPoll runs the callback as a unary read that may wait for waitMs, under the caller's read rate limit. The
// callback's context ends when the server stops or the caller loses its right.
func (s *Server) longPoll(ctx context.Context, by caller, waitMs uint32, read func(context.Context, time.Duration) (pollAnswer, error)) (*frame, error) {
	if err := by.rates.CheckRead(by.principal); err != nil {
		return nil, err
	}
	wait := millis(waitMs)
	if wait > 0 && wait <= dispatch.MaxWait { // the callback refuses a longer wait
		wait = min(wait, s.longestWait(ctx, by))
		watched, cancel := context.WithCancelCause(ctx)
		defer cancel(errEnded)
		s.goroutines.Go(func() { cancel(s.awaitInterruption(watched, by)) })
		ctx = watched
	}
	p, err := read(ctx, wait)
	if err == nil {
		err = s.recheckGrant(by)
	}
	if err != nil {
		return nil, err
	}
	by.rates.ChargeRead(by.principal, p.read)
	s.setPositionTrailer(ctx, p.position)
	return &frame{out: [][]byte{p.response}}, nil
}

// setPositionTrailer sets the trailer from which a proxy advances its client's session.
func (s *Server) setPositionTrailer(ctx context.Context, position record.Position) {
	value := s.replica.View().ClusterID + ":" + strconv.FormatUint(uint64(position), 10)
	_ = grpc.SetTrailer(ctx, metadata.MD{record.MetadataPosition: {value}}) // fails only if the caller has gone
}

// longestWait returns how long a call can wait and still answer before its deadline, and before gRPC closes the
// connection for exceeding ConnectionAge. gRPC closes it after a grace period (ageGrace). That period begins after
// nine tenths of ConnectionAge at the earliest, and cannot have begun while the connection still delivers new calls.
func (s *Server) longestWait(ctx context.Context, by caller) time.Duration {
	left := max(0, s.cfg.ConnectionAge/10*9-time.Since(by.connected)) + ageGrace
	if deadline, ok := ctx.Deadline(); ok {
		left = min(left, time.Until(deadline))
	}
	return max(0, left-min(max(left/10, minAnswerMargin), maxAnswerMargin))
}

// awaitInterruption blocks until the server stops or the caller loses its right, and returns the refusal. It returns
// nil if ctx ends first.
func (s *Server) awaitInterruption(ctx context.Context, by caller) error {
	watch := grantWatch{s, by}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.stopping:
			return apierr.Draining{}
		case <-watch.changed():
			if err := watch.renew(); err != nil {
				return err
			}
		}
	}
}

func millis(ms uint32) time.Duration { return time.Duration(ms) * time.Millisecond }
