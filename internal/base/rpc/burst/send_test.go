package burst_test

import (
	"fmt"
	"io"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver/rpcservertest"
	"github.com/logd-io/logd/internal/base/rpc/services"
	"github.com/logd-io/logd/internal/testutil"
)

// codec passes bytes, and counts the messages that the server encodes one by one.
type codec struct{ encoded atomic.Int64 }

func (*codec) Name() string { return "proto" }

func (c *codec) Marshal(v any) (mem.BufferSlice, error) {
	if m, ok := v.(burst.Message); ok {
		c.encoded.Add(1)
		return m.Encode(), nil
	}
	return mem.BufferSlice{mem.SliceBuffer(v.(string))}, nil
}

func (*codec) Unmarshal(data mem.BufferSlice, v any) error {
	*v.(*string) = string(data.Materialize())
	return nil
}

// open starts a server with the given handler, and returns a client's stream to it. Only rpcserver knows bursts.
func open(t *testing.T, c *codec, isGRPCGo bool, call []grpc.CallOption, handle func(grpc.ServerStream) error) grpc.ClientStream {
	handler := func(_ any, ss grpc.ServerStream) error { return handle(ss) }
	var conn *grpc.ClientConn
	if isGRPCGo {
		conn = testutil.ServeInMemory(t, grpc.NewServer(grpc.ForceServerCodecV2(c), grpc.WaitForHandlers(true), grpc.UnknownServiceHandler(handler)))
	} else {
		cfg := rpcservertest.Config(services.New(services.Config{Codec: c}))
		cfg.Unknown = handler
		conn = rpcservertest.ServeInMemory(t, cfg, grpc.WithStaticStreamWindowSize(64<<10))
	}
	stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, "/test/Stream", append(call, grpc.ForceCodecV2(c))...)
	require.NoError(t, err)
	return stream
}

// numbered returns the message with number n. Some are empty.
func numbered(n int) string {
	if n%7 == 0 {
		return ""
	}
	return fmt.Sprintf("%0100d", n)
}

// sendHundred sends a hundred numbered messages, beginning with the given number.
func sendHundred(ss grpc.ServerStream, first int) error {
	var b burst.Builder
	for n := range 100 {
		add(&b, []byte(numbered(first+n)))
	}
	return b.Flush(ss.Context(), ss.SendMsg)
}

func TestTheClientGetsEachMessageInOrder(t *testing.T) {
	const messages = 5000
	for name, tc := range map[string]struct {
		isGRPCGo bool
		call     []grpc.CallOption
		encoded  int64
	}{
		"in bursts":         {},
		"compressed":        {call: []grpc.CallOption{grpc.UseCompressor(gzip.Name)}, encoded: messages},
		"on another server": {isGRPCGo: true, encoded: messages},
	} {
		t.Run(name, func(t *testing.T) {
			c := new(codec)
			stream := open(t, c, tc.isGRPCGo, tc.call, func(ss grpc.ServerStream) error {
				for first := 0; first < messages; first += 100 {
					if err := sendHundred(ss, first); err != nil {
						return err
					}
				}
				return ss.SendMsg("last")
			})
			var got string
			for n := range messages {
				require.NoError(t, stream.RecvMsg(&got))
				require.Equal(t, numbered(n), got)
			}
			require.NoError(t, stream.RecvMsg(&got))
			require.Equal(t, "last", got)
			require.ErrorIs(t, stream.RecvMsg(&got), io.EOF)
			require.Equal(t, tc.encoded, c.encoded.Load())
		})
	}
}
