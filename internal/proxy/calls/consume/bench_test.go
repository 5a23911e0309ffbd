package consume_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// endlessServer is a forwardtest.Endless that also serves clients directly, with a response that is encoded beforehand.
type endlessServer struct {
	*forwardtest.Endless
	record mem.BufferSlice // one ConsumeResponse
}

func newEndlessServer(size, batchBytes int) *endlessServer {
	rec := protowire.AppendBytes([]byte{0x0a}, make([]byte, size))
	count := (batchBytes-1)/protowire.SizeBytes(len(rec)) + 1
	one := protowire.AppendBytes([]byte{0x12}, append(rec, 0x10, 1))
	return &endlessServer{&forwardtest.Endless{Size: size, Count: count}, mem.BufferSlice{mem.SliceBuffer(one)}}
}

func (l *endlessServer) ConsumeStream(_ *logv1.ConsumeRequest, s grpc.ServerStreamingServer[logv1.ConsumeResponse]) error {
	for {
		if err := s.SendMsg(preEncodedMessage(l.record)); err != nil {
			return err
		}
	}
}

// preEncodedMessage is a message that is encoded already. preEncodedCodec sends it.
type preEncodedMessage mem.BufferSlice

type preEncodedCodec struct{ encoding.CodecV2 }

func (c preEncodedCodec) Marshal(v any) (mem.BufferSlice, error) {
	if r, ok := v.(preEncodedMessage); ok {
		return mem.BufferSlice(r), nil
	}
	return c.CodecV2.Marshal(v)
}

func benchConsume(b *testing.B, l *endlessServer) (direct, through *grpc.ClientConn) {
	up := grpc.NewServer(grpc.ForceServerCodecV2(preEncodedCodec{encoding.GetCodecV2(proto.Name)}))
	nodev1.RegisterNodeServer(up, l)
	logv1.RegisterLogServer(up, l)
	return forwardtest.ServeThrough(b, up)
}

// BenchmarkTail measures one client's stream, through a proxy and directly.
func BenchmarkTail(b *testing.B) {
	for _, size := range []int{100, 1024, 16 << 10} {
		for _, way := range []string{"direct", "proxy"} {
			b.Run(fmt.Sprintf("bytes=%d/%s", size, way), func(b *testing.B) {
				conn, through := benchConsume(b, newEndlessServer(size, 200<<10))
				if way == "proxy" {
					conn = through
				}
				ctx, cancel := context.WithCancel(context.Background())
				defer cancel()
				s, err := logv1.NewLogClient(conn).ConsumeStream(ctx, &logv1.ConsumeRequest{})
				require.NoError(b, err)
				b.SetBytes(int64(size))
				b.ReportAllocs()
				done := testutil.ReportCPU(b)
				for b.Loop() {
					_, err := s.Recv()
					require.NoError(b, err)
				}
				done()
			})
		}
	}
}

// BenchmarkFanOut measures the streams of many clients at the end of one log: the cost of one
// record for all of them.
func BenchmarkFanOut(b *testing.B) {
	for _, tails := range []int{1, 50, 500} {
		b.Run(fmt.Sprintf("tails=%d", tails), func(b *testing.B) {
			l := newEndlessServer(100, 1)
			turn := make(chan struct{}, 1)
			var mu sync.Mutex
			var fetches int
			l.Pace = func(at uint64) {
				if at == 0 {
					mu.Lock()
					fetches++
					mu.Unlock()
				}
				<-turn
			}
			_, conn := benchConsume(b, l)
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
			defer cancel()
			defer close(turn)
			var streams []grpc.ServerStreamingClient[logv1.ConsumeResponse]
			for range tails {
				s, err := logv1.NewLogClient(conn).ConsumeStream(ctx, &logv1.ConsumeRequest{})
				require.NoError(b, err)
				_, err = s.Header()
				require.NoError(b, err)
				streams = append(streams, s)
			}
			b.ReportAllocs()
			done := testutil.ReportCPU(b)
			for b.Loop() {
				turn <- struct{}{}
				for _, s := range streams {
					_, err := s.Recv()
					require.NoError(b, err)
				}
			}
			done()
			b.StopTimer()
			cancel()
			b.ReportMetric(float64(fetches), "fetches")
		})
	}
}
