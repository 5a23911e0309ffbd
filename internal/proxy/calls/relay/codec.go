package relay

import (
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
)

// Codec returns the codec that the clients' gRPC server needs.
func Codec() encoding.CodecV2 { return newCodec() }

// NodeCodec returns the option for calls to nodes that send or receive messages as raw bytes.
func NodeCodec() grpc.CallOption { return nodeCodec }

var nodeCodec = grpc.ForceCodecV2(newCodec())

// codec passes the bytes of a ReceivedMessage or an Encoder through unchanged, and treats other messages as protobuf. It has
// the name of the protobuf codec, since the bytes on the wire are the same.
type codec struct {
	protobuf encoding.CodecV2
}

func newCodec() codec { return codec{protobuf: encoding.GetCodecV2(proto.Name)} }

func (codec) Name() string { return proto.Name }

func (c codec) Marshal(v any) (mem.BufferSlice, error) {
	if m, ok := v.(Encoder); ok {
		return m.Encode(), nil
	}
	return c.protobuf.Marshal(v)
}

func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	switch m := v.(type) {
	case *ReceivedMessage:
		m.Free()
		m.buf = data.MaterializeToBuffer(&buffers.Pool) // copies only what came in several buffers
		return nil
	case *mem.BufferSlice: // the message stays in the buffers in which it has arrived, and the caller frees them
		m.Free()
		data.Ref()
		*m = slices.Clone(data)
		return nil
	}
	return c.protobuf.Unmarshal(data, v)
}

// ReceivedMessage is a received message as bytes. Receive into it, and free it when it was read.
type ReceivedMessage struct {
	buf mem.Buffer
}

// Bytes returns the encoded message. It is valid until Free.
func (m *ReceivedMessage) Bytes() []byte { return m.buf.ReadOnlyData() }

// Take hands the message's memory to the caller, which must free it.
func (m *ReceivedMessage) Take() mem.Buffer {
	buf := m.buf
	m.buf = nil
	return buf
}

// Free releases the memory, if there is any.
func (m *ReceivedMessage) Free() {
	if m.buf != nil {
		m.buf.Free()
		m.buf = nil
	}
}

// Encoder is a message to send that knows its encoding.
type Encoder interface {
	// Encode returns the message's bytes, which gRPC frees. It is called once per send.
	Encode() mem.BufferSlice
}

// EncodedMessage is a message that is encoded already. It can be sent once.
type EncodedMessage struct {
	Data mem.BufferSlice
}

// Encode returns Data.
func (m *EncodedMessage) Encode() mem.BufferSlice { return m.Data }
