package server

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
)

// The service descriptions are the generated ones. The methods that carry records get handlers that take and
// return frames.

func (s *Server) logService() *grpc.ServiceDesc {
	return withFrameHandlers(logv1.Log_ServiceDesc,
		map[string]frameHandler{"Produce": s.produce(s.parseLogRecord), "Consume": s.consumeLog},
		map[string]streamHandler{"ProduceStream": s.produceStream(s.parseLogRecord), "ConsumeStream": s.streamLog})
}

func (s *Server) topicsService() *grpc.ServiceDesc {
	return withFrameHandlers(logv1.Topics_ServiceDesc,
		map[string]frameHandler{"Produce": s.produce(s.parseTopicRecord), "ProduceBatch": s.produceBatch, "Consume": s.consumeTopic, "Receive": s.receive, "Ack": s.ack},
		map[string]streamHandler{"ProduceStream": s.produceStream(s.parseTopicRecord), "ConsumeStream": s.streamTopic, "AckStream": s.ackStream})
}

func (s *Server) nodeService() *grpc.ServiceDesc {
	return withFrameHandlers(nodev1.Node_ServiceDesc,
		map[string]frameHandler{"Fetch": s.fetch(false), "FetchTopic": s.fetch(true)},
		map[string]streamHandler{
			"Append": s.appendStream, "HoldCursor": s.holdCursor, "FetchStream": s.fetchStream(false), "FetchTopicStream": s.fetchStream(true),
		})
}

// frameHandler answers a unary call in wire format.
type frameHandler func(ctx context.Context, req *frame) (*frame, error)

// streamHandler answers a stream in wire format.
type streamHandler func(grpc.ServerStream) error

// withFrameHandlers returns a copy of sd in which the given handlers replace the generated ones.
func withFrameHandlers(sd grpc.ServiceDesc, unary map[string]frameHandler, streams map[string]streamHandler) *grpc.ServiceDesc {
	sd.HandlerType = (*any)(nil) // each handler knows its service
	methods := make([]grpc.MethodDesc, len(sd.Methods))
	for i, m := range sd.Methods {
		full := "/" + sd.ServiceName + "/" + m.MethodName
		if h, ok := unary[m.MethodName]; ok {
			m.Handler = frameMethod(full, h)
		} else {
			m.Handler = plainMethod(m.Handler)
		}
		methods[i] = m
	}
	sd.Methods = methods
	descs := make([]grpc.StreamDesc, len(sd.Streams))
	for i, d := range sd.Streams {
		if h, ok := streams[d.StreamName]; ok {
			d.Handler = func(_ any, ss grpc.ServerStream) error { return h(ss) }
		}
		descs[i] = d
	}
	sd.Streams = descs
	return &sd
}

func frameMethod(full string, h frameHandler) grpc.MethodHandler {
	return func(srv any, ctx context.Context, dec func(any) error, chain grpc.UnaryServerInterceptor) (any, error) {
		in := new(frame)
		if err := dec(in); err != nil {
			return nil, err
		}
		info := &grpc.UnaryServerInfo{Server: srv, FullMethod: full}
		return chain(ctx, in, info, func(ctx context.Context, req any) (any, error) {
			out, err := h(ctx, req.(*frame))
			if err != nil {
				return nil, err // not a nil *frame in an interface
			}
			return out, nil
		})
	}
}

// plainMethod wraps a generated handler, and refuses a request that cannot be decoded as invalid. gRPC would
// answer INTERNAL, which blames the server.
func plainMethod(h grpc.MethodHandler) grpc.MethodHandler {
	return func(srv any, ctx context.Context, dec func(any) error, chain grpc.UnaryServerInterceptor) (any, error) {
		return h(srv, ctx, func(v any) error {
			in := &frame{usePool: true}
			if err := dec(in); err != nil {
				return err
			}
			defer in.pooled.Free() // decoding copies
			return in.decode(v.(proto.Message))
		}, chain)
	}
}
