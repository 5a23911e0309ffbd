package inproc

import (
	"context"
	"errors"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/rpc/burst"
)

// ErrEnough is the error with which a Sink ends its stream as a success.
var ErrEnough = errors.New("the caller has all the messages that it wants")

// Sink takes the responses of a stream. Header, Message and Flush may run on another goroutine, but one at
// a time, and never after Stream has returned.
type Sink struct {
	Header  func(metadata.MD) error     // called once, before the first message; may be nil
	Message func(mem.BufferSlice) error // the bytes are shared, and valid only during the call
	Flush   func() error                // called after each successful Message, unless the next follows at once; may be nil
	// Abort unblocks a running call of Header, Message or Flush. Stream calls it if an interceptor has ended the stream
	// while its handler still runs.
	Abort func()
}

// Source supplies the requests of a stream. Next follows the same rules as the functions of a Sink, and may
// run concurrently with them.
type Source struct {
	Next func() ([]byte, error) // the error is a status, or io.EOF after the last request
	// Stop makes Next return, including a call that is about to begin. Stream calls it if the stream ends
	// while its handler waits for a request.
	Stop func()
}

// Single returns the Source of one request.
func Single(request []byte) Source {
	isTaken := false
	return Source{Stop: func() {}, Next: func() ([]byte, error) {
		if isTaken {
			return nil, io.EOF
		}
		isTaken = true
		next := request
		request = nil // a long stream must not keep its request in memory
		return next, nil
	}}
}

// Stream calls the method with that full name, which responds with a stream. It blocks until the
// stream ends, and returns the trailer. The error is a status.
func (s *Server) Stream(ctx context.Context, name string, source Source, sink Sink) (metadata.MD, error) {
	m, _ := s.Find(name)
	handler := m.Stream
	if handler == nil {
		return nil, unknownMethod(name)
	}
	// ErrEnough ends below the interceptors, or the metrics would count each complete list as a failure.
	m.Stream = func(service any, ss grpc.ServerStream) error {
		if err := handler(service, ss); !errors.Is(err, ErrEnough) {
			return err
		}
		return nil
	}
	c := &call{name: name}
	err := s.Observe(grpc.NewContextWithServerTransportStream(ctx, c), name, func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		ss := &stream{server: s, ctx: ctx, call: c, source: source, sink: sink}
		// An interceptor may return while the handler runs on, which must not touch the caller's finished response.
		defer ss.end()
		return s.CallStream(name, m, ss)
	})
	_, trailer := c.metadata()
	return trailer, err
}

// stream is the grpc.ServerStream of a call of Stream.
type stream struct {
	server *Server
	ctx    context.Context //nolint:containedctx // the method Context returns it
	call   *call

	receiving sync.Mutex // held while the source runs
	source    Source

	mu         sync.Mutex // held while the sink runs
	sink       Sink
	headerSent bool // the sink has the header; guarded by mu
	ended      bool // written under both mutexes
}

func (s *stream) Context() context.Context       { return s.ctx }
func (s *stream) SetHeader(md metadata.MD) error { return s.call.SetHeader(md) }
func (s *stream) SetTrailer(md metadata.MD)      { _ = s.call.SetTrailer(md) } // never fails

func (s *stream) RecvMsg(into any) error {
	s.receiving.Lock()
	defer s.receiving.Unlock()
	if s.ended {
		return asStatus(context.Canceled)
	}
	request, err := s.source.Next()
	if err != nil {
		return err
	}
	return s.server.decode(request, into)
}

func (s *stream) SendHeader(md metadata.MD) error {
	_ = s.call.SetHeader(md) // never fails
	s.mu.Lock()
	defer s.mu.Unlock()
	return asStatus(s.begin())
}

func (s *stream) SendMsg(m any) error {
	message, err := s.server.encode(m)
	if err != nil {
		return err
	}
	defer message.Free()
	s.mu.Lock()
	defer s.mu.Unlock()
	err = s.begin()
	if err == nil {
		err = s.sink.Message(message)
	}
	if err == nil && s.sink.Flush != nil && !hasNext(m) {
		err = s.sink.Flush()
	}
	return asStatus(err)
}

// hasNext returns whether the handler sends another message right after m.
func hasNext(m any) bool {
	part, ok := m.(burst.Message)
	return ok && part.HasNext()
}

// begin passes the header to the sink, unless it has already done so. It fails once the stream has ended. mu is held.
func (s *stream) begin() error {
	if s.ended {
		return context.Canceled
	}
	if s.headerSent || s.sink.Header == nil {
		return nil
	}
	s.headerSent = true
	header, _ := s.call.metadata()
	return s.sink.Header(header)
}

// end returns once neither the source nor the sink is running.
func (s *stream) end() {
	// A source or a sink that waits for its client would keep its mutex indefinitely. Only a running one is interrupted,
	// since that breaks off the request or the response.
	if !s.receiving.TryLock() {
		s.source.Stop()
		s.receiving.Lock()
	}
	defer s.receiving.Unlock()
	if !s.mu.TryLock() {
		s.sink.Abort()
		s.mu.Lock()
	}
	s.ended = true
	s.mu.Unlock()
}

// asStatus converts a sink's error to the error that the handler gets. An error that is not a gRPC status means that
// the client has gone.
func asStatus(err error) error {
	if _, ok := status.FromError(err); ok || errors.Is(err, ErrEnough) {
		return err
	}
	return status.Error(codes.Canceled, err.Error())
}
