package burst

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
)

// Send passes m to the callback, which must end up calling SendMsg of the stream whose context is ctx. If that stream
// takes bursts, the callback gets all of m in one call. Otherwise it gets one [Message] per call. The caller still
// frees m.
func Send(ctx context.Context, m Messages, send func(any) error) error {
	if m.count > 1 {
		if t, ok := grpc.ServerTransportStreamFromContext(ctx).(Transport); ok && t.TakesBursts() {
			return send(m)
		}
	}
	return sendEach(m, send)
}

// Transport is a grpc.ServerTransportStream that knows bursts.
type Transport interface {
	// TakesBursts returns whether SendMsg of the stream takes a [Messages].
	TakesBursts() bool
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
		if err := send(Message{data: data, hasNext: left > 0}); err != nil {
			return err
		}
	}
	return nil
}

// Message is one encoded message. The server's codec has to support this type.
type Message struct {
	data    mem.Buffer
	suffix  mem.Buffer // may be nil
	hasNext bool
}

// Extend returns a message of [Messages.All] with further encoded fields.
func Extend(data, suffix mem.Buffer) Message { return Message{data: data, suffix: suffix} }

// HasNext returns whether another message of the same burst follows at once.
func (m Message) HasNext() bool { return m.hasNext }

// Encode returns the message's bytes, which gRPC frees.
func (m Message) Encode() mem.BufferSlice {
	if m.suffix != nil {
		return mem.BufferSlice{m.data, m.suffix}
	}
	return mem.BufferSlice{m.data}
}

// CountOf returns how many messages the client receives for an argument of SendMsg.
func CountOf(v any) int {
	if m, ok := v.(Messages); ok {
		return m.count
	}
	return 1
}
