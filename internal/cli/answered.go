package cli

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
)

// answeredIn returns an interceptor that fails a stream of requests if a request is outstanding and no response
// arrives within the timeout. A deadline cannot do that, since it would also end a healthy stream.
func answeredIn(timeout time.Duration) grpc.StreamClientInterceptor {
	return func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		if !desc.ClientStreams || timeout == 0 {
			return open(ctx, desc, conn, method, opts...)
		}
		late := status.Errorf(status.FromContextError(context.DeadlineExceeded).Code(), "nothing was acknowledged for %v (-timeout); there may be no leader", timeout)
		ctx, cancel := context.WithCancelCause(ctx)
		s := &answeredStream{timeout: timeout, late: time.AfterFunc(timeout, func() { cancel(late) })}
		s.end = func(err error) error {
			s.late.Stop()
			if errors.Is(context.Cause(ctx), late) {
				err = late
			}
			cancel(nil)
			return err
		}
		var err error
		if s.ClientStream, err = open(ctx, desc, conn, method, opts...); err != nil {
			return nil, s.end(err)
		}
		s.late.Stop()
		return s, nil
	}
}

// answeredStream is a stream with exactly one answer to each request.
type answeredStream struct {
	grpc.ClientStream
	timeout time.Duration
	late    *time.Timer           // fires after timeout; runs while there are requests without an answer
	end     func(err error) error // releases the stream and returns why it ended

	mu   sync.Mutex
	open int // requests without an answer; guarded by mu
}

// SendMsg implements grpc.ClientStream.
func (s *answeredStream) SendMsg(m any) error {
	s.ask()
	return s.ClientStream.SendMsg(m)
}

// CloseSend implements grpc.ClientStream. It counts as a request, which the server answers by ending the stream.
func (s *answeredStream) CloseSend() error {
	s.ask()
	return s.ClientStream.CloseSend()
}

func (s *answeredStream) ask() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open++; s.open == 1 {
		s.late.Reset(s.timeout)
	}
}

// RecvMsg implements grpc.ClientStream.
func (s *answeredStream) RecvMsg(m any) error {
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return s.end(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open--; s.open > 0 {
		s.late.Reset(s.timeout)
	} else {
		s.late.Stop()
	}
	return nil
}
