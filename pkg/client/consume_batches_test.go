package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/rpc/burst"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func batchOfOffsets(offsets ...uint64) *logv1.ConsumeResponse {
	res := new(logv1.ConsumeResponse)
	for _, offset := range offsets {
		res.Records = append(res.Records, &logv1.Record{Offset: offset})
	}
	return res
}

func TestFollowMovesBetweenServersWithAndWithoutBatches(t *testing.T) {
	withFixture(t, func(s *fixture) {
		var got []uint64
		go func() {
			s.ended <- s.client.FollowRange(s.ctx, 0, 5, func(rec *logv1.Record) error {
				got = append(got, rec.Offset)
				return nil
			})
		}()
		s.respond(batchOfOffsets(0, 1))
		s.respond(io.EOF)
		require.EqualValues(s, 2, s.respond(&logv1.ConsumeResponse{Record: &logv1.Record{Offset: 2}}).(*logv1.ConsumeRequest).Offset)
		s.respond(io.EOF)
		require.True(s, s.respond(batchOfOffsets(3, 4, 5)).(*logv1.ConsumeRequest).WithBatches)
		require.NoError(s, <-s.ended)
		require.Equal(s, []uint64{0, 1, 2, 3, 4}, got)
	})
}

func TestCancellingStopsAReadInsideABatch(t *testing.T) {
	withFixture(t, func(s *fixture) {
		go s.respond(batchOfOffsets(0, 1))
		err := s.client.Consume(s.ctx, 0, func(rec *logv1.Record) error {
			require.Zero(s, rec.Offset)
			s.stop()
			return nil
		})
		require.Equal(s, codes.Canceled, status.Code(err))
	})
}

// appendValues appends one batch of count records of that size.
func appendValues(t testing.TB, c *client.Client, topic string, count, size int) {
	records := slices.Repeat([]*logv1.Record{{Value: make([]byte, size)}}, count)
	_, err := c.ProduceBatch(t.Context(), "", &logv1.TopicRecords{Topic: topic, Records: records})
	require.NoError(t, err)
}

func TestBatchesCarryWhatSingleResponsesDo(t *testing.T) {
	t.Parallel()
	w := startKeyWorld(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	name := strings.Repeat("n", 249) // makes the longest tokens
	total := 0
	for _, b := range []struct{ count, size int }{{1, 1}, {1, 2}, {1200, 0}, {1, 1_000_000}, {70, 1000}, {1, 3}} {
		appendValues(t, w.proxied, name, b.count, b.size)
		total += b.count
	}
	for server, c := range map[string]*client.Client{"node": w.plain, "proxy": w.proxied} {
		// A cursor has one reader, so each stream gets its own.
		for cursor, second := range map[string]string{"": "", name[len(server):] + server: server + name[len(server):]} {
			topics := logv1.NewTopicsClient(c.Conn())
			singles, err := topics.ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: name, Cursor: cursor, WithTimes: true})
			require.NoError(t, err)
			batches, err := topics.ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: name, Cursor: second, WithTimes: true, WithBatches: true})
			require.NoError(t, err)
			responses := 0
			for read := 0; read < total; responses++ {
				batch, err := batches.Recv()
				require.NoError(t, err, server)
				require.LessOrEqual(t, len(batch.Records), burst.MaxJoined, server)
				var tokens, batchTokens []string
				placeOf := func(token string) string { return strings.SplitN(token, "~", 4)[3] } // without names and epoch
				for _, token := range batch.DoneTokens {
					batchTokens = append(batchTokens, placeOf(token))
				}
				for _, rec := range batch.Records {
					want, err := singles.Recv()
					require.NoError(t, err, server)
					require.True(t, proto.Equal(want.Record, rec), "%s at %d", server, read)
					if cursor != "" {
						tokens = append(tokens, placeOf(want.Done))
					}
					read++
				}
				require.Equal(t, tokens, batchTokens, server)
			}
			require.Less(t, responses, total/40, server) // a node counts the tokens towards the size of a response
		}
	}
}

// BenchmarkReadBack reads 20 MB through a proxy. Its CPU time includes the node and the proxy.
func BenchmarkReadBack(b *testing.B) {
	c := startKeyWorld(b).proxied
	errEnough := errors.New("enough")
	for _, size := range []int{100, 1024} {
		const batches = 100
		name, perBatch := fmt.Sprint("size", size), 200_000/size
		for range batches {
			appendValues(b, c, name, perBatch, size)
		}
		topic, total := c.Topic(name), uint64(batches*perBatch)
		take := func(rec *logv1.Record) error {
			if rec.Offset == total-1 {
				return errEnough
			}
			return nil
		}
		run := func(method string, read func(context.Context) error) {
			b.Run(fmt.Sprintf("%s/%dB", method, size), func(b *testing.B) {
				b.ReportAllocs()
				defer testutil.ReportCPU(b)()
				for b.Loop() {
					require.ErrorIs(b, read(b.Context()), errEnough)
				}
				b.ReportMetric(float64(b.N)*float64(total)/b.Elapsed().Seconds(), "records/s")
			})
		}
		run("Consume", func(ctx context.Context) error { return topic.Consume(ctx, 0, take) })
		run("Scan", func(ctx context.Context) error { return topic.Scan(ctx, client.Range{}, take) })
		run("Cursor", func(ctx context.Context) error {
			return topic.Cursor("c").Follow(ctx, client.FollowOptions{}, func(res *logv1.ConsumeResponse) error { return take(res.Record) })
		})
	}
}
