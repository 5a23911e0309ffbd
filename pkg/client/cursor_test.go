package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func TestCursorLoopsSurviveARewindAndEndAtADeletion(t *testing.T) {
	fn := func(*logv1.ConsumeResponse) error { return nil }
	for _, loop := range []func(context.Context, *client.Cursor) error{
		func(ctx context.Context, c *client.Cursor) error { return c.Each(ctx, fn) },
		func(ctx context.Context, c *client.Cursor) error { return c.Follow(ctx, client.FollowOptions{}, fn) },
	} {
		withFixture(t, func(s *fixture) {
			go func() { s.ended <- loop(s.ctx, s.client.Topic("t").Cursor("c")) }()
			s.wantDone("", apierr.TopicNotFound{})
			s.wantDone("", withDone("1"))
			s.respond(errUnavailable)
			s.wantDone("1", apierr.CursorMoved{})
			s.respond(&logv1.ListCursorsResponse{Cursors: []*logv1.Cursor{{}}})
			s.wantDone("", apierr.CursorMoved{})
			s.respond(&logv1.ListCursorsResponse{})
			require.ErrorAs(s, <-s.ended, new(apierr.CursorNotFound))
		})
	}
}

func TestEachCommitsOnlyHandledRecords(t *testing.T) {
	withFixture(t, func(s *fixture) {
		var skipped []uint64
		go func() {
			s.ended <- s.client.Topic("t").Cursor("c").Each(s.ctx, func(r *logv1.ConsumeResponse) error {
				skipped = append(skipped, r.GetSkipped())
				return map[string]error{"4": errors.Join(apierr.AlreadyDone{Topic: "t", Name: "c"}, nil), "5": io.EOF}[r.GetDone()]
			})
		}()
		s.respond(&logv1.ConsumeResponse{Done: "0"})
		s.wantDone("0", &logv1.ConsumeResponse{Done: "3", Skipped: 3})
		s.wantDone("0", &logv1.ConsumeResponse{Record: &logv1.Record{}, Done: "4", Skipped: 3}) // fn has not seen the gap yet
		s.wantDone("4", withDone("5"))
		s.wantDone("4", apierr.OutcomeUnknown{})
		s.wantDone("4", &logv1.CommitResponse{})
		require.Equal(s, io.EOF, <-s.ended)
		require.Equal(s, []uint64{3, 0}, skipped)
	})
}

func TestAnErrorAboutAnythingButTheCursorIsAFailure(t *testing.T) {
	done := apierr.AlreadyDone{Topic: "t", Name: "c"}
	for _, failure := range []error{
		errors.Join(done, io.ErrShortWrite), fmt.Errorf("handle: %w", errors.Join(io.ErrShortWrite, done)),
		errors.Join(apierr.CursorMoved{Topic: "t", Cursor: "c"}, io.ErrShortWrite),
		apierr.AlreadyDone{Topic: "t", Name: "other"}, apierr.AlreadyDone{Topic: "other", Name: "c"}, apierr.CursorMoved{Topic: "t", Cursor: "other"},
	} {
		withFixture(t, func(s *fixture) {
			c, fn := s.client.Topic("t").Cursor("c"), func(*logv1.ConsumeResponse) error { return failure }
			go s.respond(withDone("1"))
			require.Equal(s, failure, c.Each(s.ctx, fn))
			go s.respond(withDone("1"))
			require.Equal(s, failure, c.Follow(s.ctx, client.FollowOptions{}, fn))
		})
	}
}

func TestEachPausesBeforeItRepeatsARecordAfterARewind(t *testing.T) {
	withFixture(t, func(s *fixture) {
		var handled []time.Time
		go func() {
			s.ended <- s.client.Topic("t").Cursor("c").Each(s.ctx, func(*logv1.ConsumeResponse) error {
				handled = append(handled, time.Now())
				if len(handled) == 1 {
					return apierr.CursorMoved{Topic: "t", Cursor: "c"}
				}
				return io.EOF
			})
		}()
		s.respond(withDone("1"))
		s.respond(&logv1.ListCursorsResponse{Cursors: []*logv1.Cursor{{Topic: "t", Name: "c"}}})
		s.respond(withDone("1"))
		require.Equal(s, io.EOF, <-s.ended)
		require.Positive(s, handled[1].Sub(handled[0]))
	})
}

func TestFollowTakesOverAtOnceOnlyOnce(t *testing.T) {
	for _, replies := range [][2]any{
		{withDone("1"), errUnavailable},
		{apierr.CursorMoved{}, &logv1.ListCursorsResponse{Cursors: []*logv1.Cursor{{}}}},
	} {
		withFixture(t, func(s *fixture) {
			opt := client.FollowOptions{Exclusive: true, TakeOver: true, TakeOverAfter: time.Minute}
			go func() {
				s.ended <- s.client.Topic("t").Cursor("c").Follow(s.ctx, opt, func(*logv1.ConsumeResponse) error { return nil })
			}()
			s.respond(errUnavailable)
			require.True(s, s.respond(replies[0]).(*logv1.TopicConsumeRequest).GetTakeOver())
			s.respond(replies[1])
			again := s.respond(apierr.PermissionDenied{}).(*logv1.TopicConsumeRequest)
			require.False(s, again.GetTakeOver())
			require.EqualValues(s, 60_000, again.GetTakeOverAfterMs())
			require.Error(s, <-s.ended)
		})
	}
}
