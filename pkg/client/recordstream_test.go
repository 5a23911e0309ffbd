package client_test

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// framingService has the offsets [0, 30) in frames of 10. A bookmark is "A" and the next offset.
type framingService struct {
	logv1.UnimplementedLogServer
	corrupt  uint64      // the first offset of the frame that is corrupt
	requests chan string // the start of each stream, and whether it takes frames
}

func (s *framingService) GetOffsets(context.Context, *logv1.GetOffsetsRequest) (*logv1.GetOffsetsResponse, error) {
	return &logv1.GetOffsetsResponse{Next: 30}, nil
}

func (s *framingService) ConsumeStream(req *logv1.ConsumeRequest, stream grpc.ServerStreamingServer[logv1.ConsumeResponse]) error {
	next := req.Offset
	if bookmark := req.GetAllPartitions().GetBookmark(); bookmark != "" {
		next, _ = strconv.ParseUint(bookmark[1:], 10, 64)
	}
	s.requests <- strconv.FormatUint(next, 10) + map[bool]string{true: " compressed"}[req.WithCompressed]
	for next < 30 {
		first := next / 10 * 10
		res := &logv1.ConsumeResponse{Bookmark: "A" + strconv.FormatUint(first+10, 10)}
		var stored [][]byte
		for offset := first; offset < first+10; offset++ {
			rec := record(int(offset))
			encoded, _ := proto.Marshal(rec)
			stored = append(stored, encoded)
			rec.Offset = offset
			res.Records = append(res.Records, rec)
		}
		res.Records = res.Records[next-first:]
		if contents := testutil.Batch(stored...); req.WithCompressed {
			frame := &logv1.CompressedRecords{FirstOffset: first, Count: 10, Skip: uint32(next - first), Size: uint32(len(contents))}
			frame.Data = compressed.Append(nil, contents)
			if first == s.corrupt {
				frame.Data[len(frame.Data)/2] ^= 1
			}
			res.Records, res.Compressed = nil, []*logv1.CompressedRecords{frame}
		}
		if err := stream.Send(res); err != nil {
			return err
		}
		next = first + 10
	}
	<-stream.Context().Done()
	return nil
}

func TestReadersDecodeFramesAndAskAgainAfterACorruptOne(t *testing.T) {
	type visitor = func(*logv1.Record) error
	ctx, errEnough := t.Context(), errors.New("enough")
	for name, read := range map[string]func(*client.Topic, visitor) error{
		"ConsumeRange": func(topic *client.Topic, fn visitor) error { return topic.ConsumeRange(ctx, 3, 25, fn) },
		"VisitRange":   func(topic *client.Topic, fn visitor) error { return topic.VisitRange(ctx, 3, 25, fn) },
		"FollowRange":  func(topic *client.Topic, fn visitor) error { return topic.FollowRange(ctx, 3, 25, fn) },
		"Scan": func(topic *client.Topic, fn visitor) error {
			return topic.Scan(ctx, client.Range{From: client.AtOffset(3), Until: client.AtOffset(25)}, fn)
		},
		"all partitions": func(topic *client.Topic, fn visitor) error {
			err := client.FollowWhole(ctx, topic, "A3", func(rec *logv1.Record) error {
				if rec.Offset == 25 {
					return errEnough
				}
				return fn(rec)
			})
			require.ErrorIs(t, err, errEnough)
			return nil
		},
	} {
		for corrupt, want := range map[uint64][]string{0: {"3 compressed", "3"}, 10: {"3 compressed", "10"}, 30: {"3 compressed"}} {
			s := &framingService{corrupt: corrupt, requests: make(chan string, 10)}
			next := 3
			require.NoError(t, read(dial(t, s).Log(), func(rec *logv1.Record) error {
				require.EqualValues(t, next, rec.Offset, name)
				require.Equal(t, record(next).Value, rec.Value, name)
				next++
				return nil
			}), name)
			require.Equal(t, 25, next, name)
			require.Len(t, s.requests, len(want), name)
			for _, request := range want {
				require.Equal(t, request, <-s.requests, name)
			}
		}
	}
}

func TestVisitSeesWhatConsumeOwns(t *testing.T) {
	t.Parallel()
	w := startKeyWorld(t)
	const total = 4 * 700
	for size := range 4 {
		appendValues(t, w.proxied, "t", total/4, size*300)
	}
	for _, c := range []*client.Client{w.plain, w.proxied} {
		topic := c.Topic("t").WithTimes()
		var owned []*logv1.Record
		require.NoError(t, topic.ConsumeRange(t.Context(), 1, total-1, func(rec *logv1.Record) error {
			owned = append(owned, rec)
			return nil
		}))
		require.Len(t, owned, total-2)
		require.NoError(t, topic.VisitRange(t.Context(), 1, total-1, func(rec *logv1.Record) error {
			require.True(t, proto.Equal(owned[0], rec), rec.Offset)
			owned = owned[1:]
			rec.Tombstone = true // later records reuse its memory
			return nil
		}))
		require.Empty(t, owned)
	}
}
