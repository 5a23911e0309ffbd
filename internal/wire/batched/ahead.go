package batched

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes" //nolint:depguard // a bad response gets the code that gRPC would give it
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
)

// minAheadBytes is how much the frames of one response must hold for a stream to begin decompressing ahead. With less, a
// change of goroutine costs about as much as it saves.
const minAheadBytes = 32 << 10

// DecompressAhead is an interceptor for the streams that have a [Decoder]. Once such a stream has met a large frame, it
// receives and decompresses the next two responses while its caller works on one. Otherwise decompression would be the
// largest part of the one goroutine that limits a reader's rate.
//
// It must be the last interceptor of its chain. The others then see the same responses as without it. The stream's context
// must end at some time, since that ends the goroutine.
func DecompressAhead(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, opts...)
	if err != nil {
		return nil, err
	}
	for _, opt := range opts {
		forced, _ := opt.(grpc.ForceCodecV2CallOption)
		if codec, hasDecoder := forced.CodecV2.(streamCodec); hasDecoder {
			return &aheadStream{ClientStream: stream, ctx: ctx, codec: codec}, nil
		}
	}
	return stream, nil
}

type aheadStream struct {
	grpc.ClientStream
	ctx   context.Context //nolint:containedctx // the caller's; that of the stream ends before its last responses are taken
	codec streamCodec
	// arrivals is nil while the caller receives by itself. Afterwards it has the responses in their order, and then the
	// stream's error. It is closed when nothing more follows.
	arrivals chan *arrival
	err      error // has ended the stream
}

// arrival is a response that was received ahead of its caller.
type arrival struct {
	emptypb.Empty // gRPC's handlers of statistics expect a message of protobuf

	streamErr error         // the stream has ended, and there is no response
	expanded  chan struct{} // closed once the next two fields are final
	message   *[]byte       // from the pool
	frameErr  error
}

func (s *aheadStream) RecvMsg(m any) error {
	if s.arrivals == nil {
		err := s.ClientStream.RecvMsg(m)
		if err == nil && s.codec.d.expandedBytes >= minAheadBytes {
			s.arrivals = make(chan *arrival, 1)
			go s.receiveAhead(s.codec.d.WithTimes)
		}
		return err
	}
	if s.err == nil {
		s.err = s.take(m)
	}
	return s.err
}

// take decodes the next arrival into m. Its errors are those that gRPC would return.
func (s *aheadStream) take(m any) error {
	next, ok := <-s.arrivals
	if !ok {
		return status.FromContextError(s.ctx.Err()).Err()
	}
	if next.streamErr != nil {
		return next.streamErr
	}
	<-next.expanded
	err := s.codec.d.adopt(next.message, next.frameErr)
	if err == nil {
		err = s.codec.decode(m)
	}
	if err != nil {
		return status.Errorf(codes.Internal, "failed to unmarshal the received message: %v", err)
	}
	return nil
}

// receiveAhead runs until the stream or its context ends. Responses that nobody takes are left to the garbage collector.
func (s *aheadStream) receiveAhead(withTimes bool) {
	defer close(s.arrivals)
	for {
		next := &arrival{expanded: make(chan struct{})}
		err := s.ClientStream.RecvMsg(next)
		next.streamErr = err
		if err == nil {
			go func() {
				next.message, next.frameErr = withoutFrames(next.message, withTimes)
				close(next.expanded)
			}()
		}
		select {
		case s.arrivals <- next:
		case <-s.ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}
