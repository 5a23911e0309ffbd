package cli

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/pkg/client"
)

// DialWithCallTimeout is Dial with CallTimeout.
func (c *Connect) DialWithCallTimeout() (*client.Client, error) { return c.dial(c.CallTimeout()) }

// CallTimeout limits each unary call to c.Timeout. It suits long work that mixes calls and streams.
func (c *Connect) CallTimeout() grpc.DialOption {
	return grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, res any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		defer cancel()
		return invoke(ctx, method, req, res, conn, opts...)
	})
}

// responseTimeoutInterceptor returns an interceptor that fails a stream of requests if a request is outstanding and no
// response arrives within the timeout. A deadline cannot do that, since it would also end a healthy stream.
func responseTimeoutInterceptor(timeout time.Duration) grpc.StreamClientInterceptor {
	return func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
		if !desc.ClientStreams || timeout == 0 {
			return open(ctx, desc, conn, method, opts...)
		}
		errTimeout := status.Errorf(status.FromContextError(context.DeadlineExceeded).Code(), "nothing was acknowledged for %v (-timeout); there may be no leader", timeout)
		ctx, cancel := context.WithCancelCause(ctx)
		s := &responseTimeoutStream{timeout: timeout, timer: time.AfterFunc(timeout, func() { cancel(errTimeout) })}
		s.end = func(err error) error {
			s.timer.Stop()
			if errors.Is(context.Cause(ctx), errTimeout) {
				err = errTimeout
			}
			cancel(nil)
			return err
		}
		var err error
		s.ClientStream, err = open(ctx, desc, conn, method, opts...)
		if err != nil {
			return nil, s.end(err)
		}
		s.timer.Stop()
		return s, nil
	}
}

// responseTimeoutStream is a stream with exactly one response to each request.
type responseTimeoutStream struct {
	grpc.ClientStream
	timeout time.Duration
	timer   *time.Timer           // fires after timeout; runs while there are requests without a response
	end     func(err error) error // releases the stream and returns why it ended

	mu      sync.Mutex
	pending int // requests without a response; guarded by mu
}

// SendMsg implements grpc.ClientStream.
func (s *responseTimeoutStream) SendMsg(m any) error {
	// Count first: SendMsg may block on a silent server, or the response may arrive before it returns.
	s.addPending()
	return s.ClientStream.SendMsg(m)
}

// CloseSend implements grpc.ClientStream. It counts as a request, to which the server responds by ending the stream.
func (s *responseTimeoutStream) CloseSend() error {
	s.addPending()
	return s.ClientStream.CloseSend()
}

func (s *responseTimeoutStream) addPending() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending++
	// Only the first request starts the timer. Otherwise steady sending would hide a silent server.
	if s.pending == 1 {
		s.timer.Reset(s.timeout)
	}
}

// RecvMsg implements grpc.ClientStream.
func (s *responseTimeoutStream) RecvMsg(m any) error {
	if err := s.ClientStream.RecvMsg(m); err != nil {
		return s.end(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pending--
	if s.pending > 0 {
		s.timer.Reset(s.timeout)
	} else {
		s.timer.Stop()
	}
	return nil
}
