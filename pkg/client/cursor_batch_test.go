package client_test

import (
	"context"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func TestEachBatchDropsWhatItHasReadAheadWhenTheCursorMoves(t *testing.T) {
	withFixture(t, func(s *fixture) {
		batches, results := make(chan client.Batch), make(chan error)
		go func() {
			s.ended <- s.client.Topic("t").Cursor("c").EachBatch(s.ctx, 2, func(b client.Batch) error {
				batches <- b
				return <-results
			})
		}()
		require.True(s, s.respond(&logv1.ConsumeResponse{Skipped: 3, Done: "gap"}).(*logv1.TopicConsumeRequest).Exclusive)
		s.respond(withDone("a"))
		require.EqualValues(s, 3, (<-batches).Skipped)
		for _, done := range []string{"b", "c", "d"} {
			s.respond(withDone(done))
		}
		synctest.Wait()
		results <- nil
		s.wantDone("a", &logv1.CommitResponse{})
		b := <-batches
		require.Len(s, b.Records, 2)
		require.Equal(s, "c", b.Done)

		s.respond(nil)
		results <- apierr.CursorMoved{Topic: "t", Cursor: "c"}
		s.respond(&logv1.ListCursorsResponse{Cursors: []*logv1.Cursor{{}}})
		s.wantDone("", withDone("x"))
		require.Equal(s, "x", (<-batches).Done)
		results <- errUnavailable // of another server, so it is not retried
		require.Equal(s, errUnavailable, <-s.ended)
	})
}

func TestEachBatchBoundsWhatItReadsAhead(t *testing.T) {
	withFixture(t, func(s *fixture) {
		const recordsInBudget = 64
		proceed := make(chan struct{})
		handled := 0
		go func() {
			s.ended <- s.client.Topic("t").Cursor("c").EachBatch(s.ctx, 100, func(b client.Batch) error {
				<-proceed
				handled += len(b.Records)
				return nil
			})
		}()
		large := &logv1.ConsumeResponse{Record: &logv1.Record{Value: make([]byte, 1<<20-1000)}, Done: "d"}
		sent := 0
		// serve responds until the client is idle.
		serve := func() {
			for {
				synctest.Wait()
				select {
				case c := <-s.calls:
					if _, isCommit := c.req.(*logv1.CommitRequest); isCommit {
						c.response <- &logv1.CommitResponse{}
					} else if sent < 2*recordsInBudget {
						sent++
						c.response <- large
					}
				default:
					return
				}
			}
		}
		serve()
		require.Equal(s, recordsInBudget+1, sent)
		close(proceed)
		serve()
		s.stop()
		require.ErrorIs(s, <-s.ended, context.Canceled)
		require.Equal(s, 2*recordsInBudget, handled)
	})
}

func inPartition(partition uint32, tokens ...string) *logv1.ConsumeResponse {
	return &logv1.ConsumeResponse{Partition: &partition, Records: slices.Repeat([]*logv1.Record{{}}, len(tokens)), DoneTokens: tokens}
}

func TestBatchesOfSeveralPartitions(t *testing.T) {
	type loop = func(*client.Cursor, context.Context, int, func(client.Batch) error) error
	for name, tc := range map[string]struct {
		loop      loop
		batches   []string
		committed string
	}{
		"one commit covers the accepted batches": {(*client.Cursor).EachBatch, []string{"1 [1 1] c", "0 [0] d", "2 [2] e"}, "d"},
		"mixed":                                  {(*client.Cursor).EachMixedBatch, []string{"1 [1 1 0 2] e"}, ""},
	} {
		withFixture(t, func(s *fixture) {
			batches, results := make(chan client.Batch), make(chan error)
			go func() {
				s.ended <- tc.loop(s.client.Topic("t").Cursor("c"), s.ctx, 9, func(b client.Batch) error {
					batches <- b
					return <-results
				})
			}()
			s.respond(inPartition(0, "a"))
			<-batches
			for _, res := range []any{inPartition(1, "b", "c"), inPartition(0, "d"), inPartition(2, "e"), nil} {
				s.respond(res)
			}
			results <- nil
			s.wantDone("a", &logv1.CommitResponse{})
			for _, want := range tc.batches {
				b := <-batches
				require.Equal(s, want, fmt.Sprint(b.Partition, b.Partitions, " "+b.Done), name)
				results <- map[string]error{"e": io.EOF}[b.Done]
			}
			if tc.committed != "" {
				s.wantDone(tc.committed, &logv1.CommitResponse{})
			}
			require.Equal(s, io.EOF, <-s.ended, name)
		})
	}
}

func TestEachBatchOwnsTheCursorUntilItsLastCommit(t *testing.T) {
	withFixture(t, func(s *fixture) {
		proceed := make(chan struct{})
		go func() {
			s.ended <- s.client.Topic("t").Cursor("c").EachBatch(s.ctx, 9, func(client.Batch) error {
				s.stop()
				<-proceed
				return nil
			})
		}()
		s.respond(withDone("a"))
		<-s.ctx.Done()
		synctest.Wait()
		s.wantDone("", withDone("b")) // the stream is still open
		s.respond(nil)
		close(proceed)
		s.wantDone("a", &logv1.CommitResponse{})
		require.ErrorIs(s, <-s.ended, context.Canceled)
	})
}
