package httpdoor

import (
	"cmp"
	"context"
	"io"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/protocols/inproc"
)

// localConn lets a gRPC client make the calls of a request, one at a time. It has no client streams.
type localConn struct {
	backend *backend
	streams sync.WaitGroup // each ends with its context
}

func (c *localConn) Invoke(ctx context.Context, method string, req, resp any, _ ...grpc.CallOption) error {
	return c.backend.call(ctx, method, req.(proto.Message), resp.(proto.Message))
}

func (c *localConn) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return &localStream{conn: c, ctx: ctx, method: method, messages: make(chan []byte)}, nil
}

// localStream has the methods that a generated client calls for a server stream.
type localStream struct {
	grpc.ClientStream
	conn     *localConn
	ctx      context.Context //nolint:containedctx // the methods of a stream take none
	method   string
	messages chan []byte
	err      error // set before messages is closed
}

func (s *localStream) CloseSend() error { return nil }

func (s *localStream) SendMsg(req any) error {
	encoded, err := proto.Marshal(req.(proto.Message))
	if err != nil {
		return err
	}
	s.conn.streams.Go(func() {
		defer close(s.messages)
		ctx, cancel := context.WithCancel(s.ctx)
		defer cancel()
		_, s.err = s.conn.backend.api.cfg.Services.Stream(ctx, s.method, inproc.Single(encoded), inproc.Sink{Abort: cancel, Message: func(m mem.BufferSlice) error {
			select {
			case s.messages <- m.Materialize(): // a copy, since m is valid only during this call
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}})
	})
	return nil
}

func (s *localStream) RecvMsg(resp any) error {
	message, ok := <-s.messages
	if !ok {
		return cmp.Or(s.err, io.EOF)
	}
	return s.conn.backend.memory.decodeResponse(s.ctx, message, resp.(proto.Message))
}
