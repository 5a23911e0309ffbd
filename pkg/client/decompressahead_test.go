package client_test

import (
	"bytes"
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

const backlogEnd = 40

// backlogService sends one large record in each response, and then fails. Every seventh is plain.
type backlogService struct {
	logv1.UnimplementedLogServer
	corrupt uint64 // the offset whose frame is corrupt
}

// backlogValue has very different sizes, so that a later frame is often decompressed before an earlier one.
func backlogValue(offset uint64) []byte {
	return bytes.Repeat([]byte{byte(offset)}, (512<<10)>>(offset%3*4))
}

func (s backlogService) ConsumeStream(req *logv1.ConsumeRequest, stream grpc.ServerStreamingServer[logv1.ConsumeResponse]) error {
	for offset := req.Offset; offset < backlogEnd; offset++ {
		res := &logv1.ConsumeResponse{Records: []*logv1.Record{{Offset: offset, Value: backlogValue(offset)}}}
		if req.WithCompressed && offset%7 != 6 {
			encoded, _ := proto.Marshal(&logv1.Record{Value: backlogValue(offset)})
			contents := testutil.Batch(encoded)
			frame := &logv1.CompressedRecords{FirstOffset: offset, Count: 1, Size: uint32(len(contents)), Data: compressed.Append(nil, contents)}
			if offset == s.corrupt {
				frame.Data[len(frame.Data)-1] ^= 1
			}
			res = &logv1.ConsumeResponse{Compressed: []*logv1.CompressedRecords{frame}}
		}
		if err := stream.Send(res); err != nil {
			return err
		}
	}
	return status.Error(codes.Unavailable, "the server stops")
}

// offsetSpy is the stream of a caller's interceptor.
type offsetSpy struct {
	grpc.ClientStream
	seen *[]uint64
}

func (s offsetSpy) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil {
		*s.seen = append(*s.seen, m.(*logv1.ConsumeResponse).Records[0].Offset)
	}
	return err
}

func TestDecompressingAheadKeepsTheOrderOfRecordsAndErrors(t *testing.T) {
	for _, read := range []func(*client.Topic, context.Context, uint64, func(*logv1.Record) error) error{(*client.Topic).Consume, (*client.Topic).Visit} {
		for _, corrupt := range []uint64{1, 17, backlogEnd} {
			var intercepted, delivered []uint64
			spy := grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
				stream, err := open(ctx, desc, conn, method, opts...)
				return offsetSpy{stream, &intercepted}, err
			})
			err := read(dial(t, backlogService{corrupt: corrupt}, spy).Log(), t.Context(), 0, func(rec *logv1.Record) error {
				require.EqualValues(t, len(delivered), rec.Offset)
				require.True(t, bytes.Equal(backlogValue(rec.Offset), rec.Value))
				delivered = append(delivered, rec.Offset)
				return nil
			})
			require.Equal(t, codes.Unavailable, status.Code(err))
			require.Len(t, delivered, backlogEnd)
			require.True(t, slices.Equal(delivered, intercepted))
		}
	}
}

func TestAReaderThatDecompressesAheadStopsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := dial(t, backlogService{corrupt: backlogEnd}).Log().Visit(ctx, 0, func(rec *logv1.Record) error {
		require.LessOrEqual(t, rec.Offset, uint64(9))
		if rec.Offset == 9 {
			cancel()
		}
		return nil
	})
	require.Equal(t, codes.Canceled, status.Code(err))
}
