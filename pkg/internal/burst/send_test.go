package burst_test

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/internal/burst"
)

// codec passes bytes, and counts the messages that gRPC encodes one by one.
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

const window = 64 << 10

// open starts a server with the given handler, and returns a client's stream to it.
func open(ctx context.Context, t *testing.T, c *codec, server []grpc.ServerOption, call []grpc.CallOption, handle func(grpc.ServerStream) error) grpc.ClientStream {
	s := grpc.NewServer(append(server, grpc.ForceServerCodecV2(c), grpc.WaitForHandlers(true),
		grpc.UnknownServiceHandler(func(_ any, ss grpc.ServerStream) error { return handle(ss) }))...)
	conn := testutil.ServeInMemory(t, s, grpc.WithStaticStreamWindowSize(window))
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, "/test/Stream", append(call, grpc.ForceCodecV2(c))...)
	require.NoError(t, err)
	return stream
}

var intercepted = []grpc.ServerOption{grpc.StreamInterceptor(burst.Intercept)}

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

// If gRPC encodes any message by itself in the case "in bursts", a new version of gRPC has changed the internal method
// that this package calls to write a burst.
func TestTheClientGetsEachMessageInOrder(t *testing.T) {
	const messages = 5000
	for name, tc := range map[string]struct {
		server  []grpc.ServerOption
		call    []grpc.CallOption
		encoded int64
	}{
		"in bursts":               {server: intercepted},
		"compressed":              {intercepted, []grpc.CallOption{grpc.UseCompressor(gzip.Name)}, messages},
		"without the interceptor": {encoded: messages},
	} {
		t.Run(name, func(t *testing.T) {
			c := new(codec)
			stream := open(t.Context(), t, c, tc.server, tc.call, func(ss grpc.ServerStream) error {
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

func TestASendWaitsForTheClientAndEndsWithIt(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		var sent atomic.Int64
		ended := make(chan error, 1)
		open(ctx, t, new(codec), intercepted, nil, func(ss grpc.ServerStream) (err error) {
			for ; err == nil && sent.Load() < 100*window; sent.Add(9000) {
				err = sendHundred(ss, 1)
			}
			ended <- err
			return err
		})
		synctest.Wait()
		require.Less(t, sent.Load(), int64(2*window+burst.MaxBytes), "the client's window, gRPC's queue, and one burst")
		leave()
		require.Equal(t, status.FromContextError(context.Canceled).Code(), status.Code(<-ended))
	})
}

// otherTransport has gRPC's methods, but Write takes other arguments.
type otherTransport struct{ grpc.ServerTransportStream }

func (otherTransport) SendCompress() string { return "" }
func (otherTransport) Write([]byte) error   { return nil }

// collector is a stream that keeps the sent messages.
type collector struct {
	grpc.ServerStream
	transport grpc.ServerTransportStream
	got       []string
}

func (c *collector) Context() context.Context {
	return grpc.NewContextWithServerTransportStream(context.Background(), c.transport)
}

func (c *collector) SendMsg(v any) error {
	data := v.(burst.Message).Encode()
	defer data.Free()
	c.got = append(c.got, string(data.Materialize()))
	return nil
}

func TestOtherTransportsGetSingleMessages(t *testing.T) {
	for _, transport := range []grpc.ServerTransportStream{nil, otherTransport{}} {
		c := &collector{transport: transport}
		require.NoError(t, burst.Intercept(nil, c, nil, func(_ any, ss grpc.ServerStream) error { return sendHundred(ss, 0) }))
		require.Len(t, c.got, 100)
		require.Equal(t, numbered(99), c.got[99])
	}
}
