package call

import (
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/wire/recorderr"
)

// Frame is a message in its wire format. The hot methods take and return frames, so that records are neither
// decoded nor encoded on their way through.
type Frame struct {
	// In is a received message; it belongs to the receiver.
	In []byte
	// UsePool asks the codec to leave the message in the server's pooled memory, and to store that buffer in Pooled. The
	// receiver frees it.
	UsePool bool
	Pooled  mem.Buffer
	// LongPoll is true if the request asks to wait for a record.
	LongPoll bool
	// Out is a message to send, in pieces. The pieces never change, except that pooled memory (see OutBuffer) is
	// reused after the send.
	Out [][]byte
	// OutBuffer is the pooled memory that backs pieces of the outgoing message, or nil. The frame is sent only once,
	// and gRPC then owns this memory. gRPC returns it to the pool when the whole message is written.
	OutBuffer mem.Buffer
	single    [1][]byte // backs an Out of one piece, which saves an allocation
}

// Response returns the frame that sends an encoded message.
func Response(message []byte) *Frame {
	f := &Frame{single: [1][]byte{message}}
	f.Out = f.single[:]
	return f
}

// IsLongPoll reports whether the request waits for records. Package telemetry leaves such calls out of its latency
// histogram.
func (f *Frame) IsLongPoll() bool { return f.LongPoll }

// ReceiveRequest decodes the only request of a stream into m.
func ReceiveRequest(stream grpc.ServerStream, m proto.Message) error {
	var req Frame
	if err := stream.RecvMsg(&req); err != nil {
		return err
	}
	return req.Decode(m)
}

// Decode unmarshals the received message into m, and drops the raw bytes and unknown fields. A call that waits thus
// keeps only the fields that it has checked in memory.
func (f *Frame) Decode(m proto.Message) error {
	in := f.In
	f.In = nil
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(in, m); err != nil {
		return recorderr.Refusal("", err)
	}
	return nil
}

// AppendMessage appends the fields of m to an encoded message. m must have no strings, since only those can fail to encode.
func AppendMessage(to []byte, m proto.Message) []byte {
	to, _ = proto.MarshalOptions{}.MarshalAppend(to, m)
	return to
}

// Codec is gRPC's proto codec that also knows frames.
type Codec struct{}

var _ encoding.CodecV2 = Codec{}

func (Codec) Name() string { return "proto" }

func (Codec) Marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case *Frame:
		s := make(mem.BufferSlice, len(m.Out), len(m.Out)+1)
		for i, piece := range m.Out {
			s[i] = mem.SliceBuffer(piece)
		}
		if m.OutBuffer != nil {
			s = append(s, m.OutBuffer) // empty and last, so gRPC frees it after writing all pieces
		}
		return s, nil
	case burst.Message:
		return m.Encode(), nil
	case proto.Message:
		b, err := proto.Marshal(m)
		if err != nil {
			return nil, err
		}
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	return nil, fmt.Errorf("marshal %T: not a protobuf message", v)
}

func (Codec) Unmarshal(data mem.BufferSlice, v any) error {
	switch m := v.(type) {
	case *Frame:
		if m.UsePool {
			m.Pooled = data.MaterializeToBuffer(&buffers.Pool)
			m.In = m.Pooled.ReadOnlyData()
			return nil
		}
		m.In = data.Materialize() // a copy: gRPC reuses its buffers
		return nil
	case proto.Message:
		buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
		defer buf.Free()
		return proto.Unmarshal(buf.ReadOnlyData(), m)
	}
	return fmt.Errorf("unmarshal into %T: not a protobuf message", v)
}

// MaxListed is the most topics, cursors or queues in one page of a listing.
const MaxListed = 1000

// Millis converts a request's milliseconds.
func Millis(ms uint32) time.Duration { return time.Duration(ms) * time.Millisecond }
