package batched

import (
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/logd-io/logd/internal/rpc/buffers"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Codec returns an option that makes a consume stream decode faster. The messages are those of protobuf's codec.
func Codec() grpc.CallOption { return grpc.ForceCodecV2(codec{encoding.GetCodecV2(proto.Name)}) }

type codec struct{ encoding.CodecV2 }

// Name is empty, so that the call keeps the content type of all others.
func (codec) Name() string { return "" }

func (c codec) Unmarshal(data mem.BufferSlice, v any) error {
	switch m := v.(type) {
	case *logv1.ConsumeResponse:
		buf := data.MaterializeToBuffer(&buffers.Pool)
		defer buf.Free()
		return decodeResponse(buf.ReadOnlyData(), m)
	case *emptypb.Empty: // the caller wants the bytes
		encoded := data.Materialize()
		if isWellFormed(encoded) {
			m.ProtoReflect().SetUnknown(encoded)
			return nil
		}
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
