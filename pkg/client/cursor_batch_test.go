package client_test

import (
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
