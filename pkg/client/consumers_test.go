package client_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestCursorsAreListedOverAllPages(t *testing.T) {
	withFixture(t, func(s *fixture) {
		go func() {
			s.respond(&logv1.ListCursorsResponse{Cursors: []*logv1.Cursor{{Topic: "t", Name: "a"}}, More: true})
			c := <-s.calls
			req := c.req.(*logv1.ListConsumersRequest)
			c.response <- &logv1.ListCursorsResponse{Cursors: []*logv1.Cursor{{Name: req.GetAfterTopic() + req.GetAfterName()}}}
		}()
		all, err := s.client.Cursors(s.ctx, "")
		require.NoError(s, err)
		require.Equal(s, "ta", all[1].GetName())
	})
}

func TestEmptyNamesAndTokensAreRefused(t *testing.T) {
	withFixture(t, func(s *fixture) {
		_, err := s.client.Topic("t").Cursor("").Next(s.ctx, "", 0)
		require.ErrorAs(s, err, new(apierr.Invalid))
		_, err = s.client.Log().Queue("q").Describe(s.ctx)
		require.ErrorAs(s, err, new(apierr.Invalid))
		_, err = s.client.ProduceDone(s.ctx, "", "")
		require.ErrorAs(s, err, new(apierr.Invalid))
	})
}
