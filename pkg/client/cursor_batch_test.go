package client_test

import (
	"context"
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
		require.True(s, s.respond(&logv1.ConsumeResponse{HoleEnd: 9, Skipped: 3, Done: "hole"}).(*logv1.TopicConsumeRequest).Exclusive)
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

func TestEachBatchBoundsWhatAllPartitionsReadAhead(t *testing.T) {
	withFixture(t, func(s *fixture) {
		const partitions, recordsInBudget = 8, 64
		proceed := make(chan struct{})
		handled := 0
		go func() {
			s.ended <- s.client.Topic("t").Cursor("c").EachBatch(s.ctx, 100, func(b client.Batch) error {
				<-proceed
				handled += len(b.Records)
				return nil
			})
		}()
		s.respond(apierr.Partitioned{Topic: "t", Partitions: partitions})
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
		require.Equal(s, recordsInBudget+partitions, sent)
		close(proceed)
		serve()
		s.stop()
		require.ErrorIs(s, <-s.ended, context.Canceled)
		require.Equal(s, 2*recordsInBudget, handled)
	})
}
