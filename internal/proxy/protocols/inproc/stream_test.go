package inproc_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/base/rpc/services"
	"github.com/logd-io/logd/internal/proxy/protocols/inproc"
)

// textCodec encodes strings and the messages of bursts.
type textCodec struct{ encoding.CodecV2 }

func (textCodec) Marshal(v any) (mem.BufferSlice, error) {
	if text, ok := v.(string); ok {
		return mem.BufferSlice{mem.SliceBuffer(text)}, nil
	}
	return v.(burst.Message).Encode(), nil
}

func TestASinkFlushesOnceForABurst(t *testing.T) {
	handler := func(_ any, ss grpc.ServerStream) error {
		for _, letters := range []string{"abc", "d"} {
			var b burst.Builder
			for _, letter := range []byte(letters) {
				b.Add(1, func(to []byte) []byte { return append(to, letter) })
			}
			require.NoError(t, b.Flush(ss.Context(), ss.SendMsg))
		}
		return ss.SendMsg("e")
	}
	s := inproc.New(services.Config{Codec: textCodec{}})
	s.RegisterService(&grpc.ServiceDesc{ServiceName: "test", Streams: []grpc.StreamDesc{{StreamName: "Letters", Handler: handler}}}, nil)
	got := ""
	_, err := s.Stream(t.Context(), "/test/Letters", inproc.Single(nil), inproc.Sink{
		Message: func(m mem.BufferSlice) error { got += string(m.Materialize()); return nil },
		Flush:   func() error { got += "|"; return nil },
	})
	require.NoError(t, err)
	require.Equal(t, "abc|d|e|", got)
}
