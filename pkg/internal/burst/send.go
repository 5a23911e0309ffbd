package burst

import (
	"context"
	"reflect"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// Send passes m to the callback, which must end up calling SendMsg of the stream whose context is ctx. If [Intercept]
// has prepared that stream, the callback gets all of m in one call. Otherwise it gets one [Message] per call. The
// caller still frees m.
func Send(ctx context.Context, m Messages, send func(any) error) error {
	if m.count > 1 && ctx.Value(preparedKey{}) != nil {
		return send(m)
	}
	return sendEach(m, send)
}

// Flush sends what b has gathered, like [Send], and leaves b empty.
func (b *Builder) Flush(ctx context.Context, send func(any) error) error {
	m := b.Take()
	defer m.Free()
	return Send(ctx, m, send)
}

func sendEach(m Messages, send func(any) error) error {
	left := m.count
	for data := range m.All() {
		left--
		if err := send(Message{data, left > 0}); err != nil {
			return err
		}
	}
	return nil
}

// Message is one encoded message. The server's codec has to support this type.
type Message struct {
	data    mem.Buffer
	hasNext bool
}

// HasNext returns whether another message of the same burst follows at once.
func (m Message) HasNext() bool { return m.hasNext }

// Encode returns the message's bytes, which gRPC frees.
func (m Message) Encode() mem.BufferSlice { return mem.BufferSlice{m.data} }

// CountOf returns how many messages the client receives for an argument of SendMsg.
func CountOf(v any) int {
	if m, ok := v.(Messages); ok {
		return m.count
	}
	return 1
}

// Intercept is the stream interceptor that prepares a stream for bursts. It has to be the server's first interceptor.
// Compressed streams, and calls within the process, get their messages one by one.
func Intercept(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	transport, ok := grpc.ServerTransportStreamFromContext(ss.Context()).(interface{ SendCompress() string })
	if !ok || transport.SendCompress() != "" {
		return handler(srv, ss)
	}
	return handler(srv, &stream{ServerStream: ss, ctx: context.WithValue(ss.Context(), preparedKey{}, true)})
}

type preparedKey struct{}

// stream is a stream whose SendMsg also takes Messages.
type stream struct {
	grpc.ServerStream
	ctx   context.Context       //nolint:containedctx // returned by Context
	write func(mem.Buffer) bool // nil before the first burst
}

func (s *stream) Context() context.Context { return s.ctx }

func (s *stream) SendMsg(v any) error {
	m, ok := v.(Messages)
	if !ok {
		return s.ServerStream.SendMsg(v)
	}
	if s.write == nil {
		s.write = writerOf(grpc.ServerTransportStreamFromContext(s.ctx))
	}
	if s.write(m.data) {
		return nil
	}
	return sendEach(m, s.ServerStream.SendMsg) // if the stream has ended, this reports why
}

// writerOf returns a function that queues all of data on a stream of gRPC's transport, or nothing, and reports whether
// it did. It waits for flow control like SendMsg, which calls the same method. The type of that method's options is
// internal to gRPC, so only reflection can call it. If a version of gRPC has no such method, the function queues
// nothing.
func writerOf(transport any) func(data mem.Buffer) bool {
	method := reflect.ValueOf(transport).MethodByName("Write")
	if !method.IsValid() || !isWrite(method.Type()) {
		return func(mem.Buffer) bool { return false }
	}
	prefix, options := reflect.ValueOf([]byte(nil)), reflect.New(method.Type().In(2).Elem())
	return func(data mem.Buffer) bool {
		return method.Call([]reflect.Value{prefix, reflect.ValueOf(mem.BufferSlice{data}), options})[0].IsNil()
	}
}

// isWrite returns whether t is func(prefix []byte, data mem.BufferSlice, options *T) error.
func isWrite(t reflect.Type) bool {
	return t.NumIn() == 3 && t.In(0) == reflect.TypeFor[[]byte]() && t.In(1) == reflect.TypeFor[mem.BufferSlice]() &&
		t.In(2).Kind() == reflect.Pointer && t.NumOut() == 1 && t.Out(0) == reflect.TypeFor[error]()
}
