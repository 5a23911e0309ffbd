package server

import (
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/rpc/buffers"
	"github.com/logd-io/logd/internal/rpc/burst"
	"github.com/logd-io/logd/internal/rpc/recorderr"
)

// frame is a message in its wire format. The hot methods take and return frames, so that records are neither
// decoded nor encoded on their way through.
type frame struct {
	// in is a received message; it belongs to the receiver.
	in []byte
	// usePool asks the codec to leave the message in the server's pooled memory, and to store that buffer in pooled. The
	// receiver frees it.
	usePool bool
	pooled  mem.Buffer
	// longPoll is true if the request asks to wait for a record.
	longPoll bool
	// out is a message to send, in pieces. The pieces never change, except that pooled memory (see outBuffer) is
	// reused after the send.
	out [][]byte
	// outBuffer is the pooled memory that backs pieces of the outgoing message, or nil. The frame is sent only once,
	// and gRPC then owns this memory. gRPC returns it to the pool when the whole message is written.
	outBuffer mem.Buffer
}

// IsLongPoll reports whether the request waits for records. Package telemetry leaves such calls out of its latency
// histogram.
func (f *frame) IsLongPoll() bool { return f.longPoll }

// receiveRequest decodes the only request of a stream into m.
func receiveRequest(stream grpc.ServerStream, m proto.Message) error {
	var req frame
	if err := stream.RecvMsg(&req); err != nil {
		return err
	}
	return req.decode(m)
}

// decode unmarshals the received message into m, and drops the raw bytes and unknown fields. A call that waits thus
// keeps only the fields that it has checked in memory.
func (f *frame) decode(m proto.Message) error {
	in := f.in
	f.in = nil
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(in, m); err != nil {
		return recorderr.Refusal("", err)
	}
	return nil
}

// codec is gRPC's proto codec that also knows frames.
type codec struct{}

var _ encoding.CodecV2 = codec{}

func (codec) Name() string { return "proto" }

func (codec) Marshal(v any) (mem.BufferSlice, error) {
	switch m := v.(type) {
	case *frame:
		s := make(mem.BufferSlice, len(m.out), len(m.out)+1)
		for i, piece := range m.out {
			s[i] = mem.SliceBuffer(piece)
		}
		if m.outBuffer != nil {
			s = append(s, m.outBuffer) // empty and last, so gRPC frees it after writing all pieces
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

func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	switch m := v.(type) {
	case *frame:
		if m.usePool {
			m.pooled = data.MaterializeToBuffer(&buffers.Pool)
			m.in = m.pooled.ReadOnlyData()
			return nil
		}
		m.in = data.Materialize() // a copy: gRPC reuses its buffers
		return nil
	case proto.Message:
		buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
		defer buf.Free()
		return proto.Unmarshal(buf.ReadOnlyData(), m)
	}
	return fmt.Errorf("unmarshal into %T: not a protobuf message", v)
}
