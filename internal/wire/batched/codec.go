package batched

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Codec returns an option that makes the stream of a cursor decode faster. The messages are those of protobuf's codec.
func Codec() grpc.CallOption { return grpc.ForceCodecV2(newCodec()) }

type codec struct{ encoding.CodecV2 }

func newCodec() codec { return codec{encoding.GetCodecV2(proto.Name)} }

// Name is empty, so that the call keeps the content type of all others.
func (codec) Name() string { return "" }

func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	if m, ok := v.(*logv1.ConsumeResponse); ok {
		buf := data.MaterializeToBuffer(&buffers.Pool)
		defer buf.Free()
		return decodeResponse(buf.ReadOnlyData(), m)
	}
	return c.CodecV2.Unmarshal(data, v)
}

func isWellFormed(message []byte) bool {
	for f := range fieldsOf(message) {
		if f.tag == 0 {
			return false
		}
	}
	return true
}
